"""Sends pipelines of stream commands."""
from resp import encode


def pipeline(client, commands):
    """Sends the commands in portions, and returns their replies."""
    replies = []
    for at in range(0, len(commands), 200):
        client.send(b''.join(encode(*command) for command in commands[at:at + 200]))
        replies += [client.read(60) for _ in commands[at:at + 200]]
    return replies
