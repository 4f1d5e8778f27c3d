"""A FastAPI application whose requests take turns under one lock. test_web_applications.py describes its routes."""
import asyncio
import os

import synaxis.asyncio
from fastapi import FastAPI, Response

app = FastAPI()


@app.on_event('startup')
async def connect():
    app.state.client = await synaxis.asyncio.connect(timeout=100)


@app.get('/turn')
async def turn():
    async with app.state.client.lock('turn', ttl=3600) as lock:
        os.write(1, b'enter %d\n' % lock.token)
        await app.state.client.cache.get('price')
        os.write(1, b'leave %d\n' % lock.token)
    return lock.token


@app.get('/impatient')
async def impatient():
    try:
        return await asyncio.wait_for(turn(), 0.5)
    except asyncio.TimeoutError:
        return Response(status_code=504)
