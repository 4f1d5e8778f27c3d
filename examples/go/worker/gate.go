package main

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	aloneWaitMax = 30 * time.Second // how long a last delivery waits for the other handlers
	aloneTimeMax = 10 * time.Minute // how long it keeps other messages out, in case it hangs
	deferralsMax = 100
	gateTick     = 20 * time.Millisecond
)

// gate runs a message's last delivery alone, so that a job that crashes the process makes no other a dead letter.
type gate struct {
	busy        atomic.Int32 // consumers that have a message or are asking for one
	redelivered atomic.Int32 // handlers whose message may have caused an earlier crash
	deferrals   atomic.Int32 // last deliveries in a row that were handed back because of those
	closed      atomic.Bool
}

// admit reports whether the message may stay in this process. If so, the caller calls done after settling it.
func (g *gate) admit(message Message, last bool) (done func(), ok bool) {
	if last {
		// Even a waiting message would use up its delivery if a redelivered job crashed again.
		risky := g.redelivered.Load() > 0 && g.deferrals.Add(1) <= deferralsMax
		if risky || !g.closed.CompareAndSwap(false, true) {
			return nil, false
		}
		g.deferrals.Store(0)
		return onceWithin(aloneTimeMax, func() { g.closed.Store(false) }), true
	}
	if g.closed.Load() {
		return nil, false
	}
	if message.Deliveries == 1 {
		return func() {}, true
	}
	g.redelivered.Add(1)
	return onceWithin(aloneWaitMax, func() { g.redelivered.Add(-1) }), true
}

// waitUntilAlone waits a bounded time until no other consumer is busy.
func (g *gate) waitUntilAlone(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, aloneWaitMax)
	defer cancel()
	for g.busy.Load() > 1 && ctx.Err() == nil {
		time.Sleep(gateTick)
	}
}

// onceWithin runs action once: when the returned function is called, or else after the limit.
func onceWithin(limit time.Duration, action func()) func() {
	timer := time.AfterFunc(limit, action)
	return func() {
		if timer.Stop() {
			action()
		}
	}
}
