package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"
)

// ErrLockLost means that the lock may have another holder.
var ErrLockLost = errors.New("the lock was lost")

// Gateway is the URL of a gateway. This file has no failover, because the gateway does that.
type Gateway string

// Do sends a command on a connection of its own. Cancelling ctx closes that connection, which also withdraws a
// request that waits for a lock.
func (g Gateway) Do(ctx context.Context, command string, args ...any) (any, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := redis.DialURL(string(g), redis.DialNetDial(func(network, address string) (net.Conn, error) {
		socket, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			go func() {
				<-ctx.Done()
				socket.Close()
			}()
		}
		return socket, err
	}))
	var reply any
	if err == nil {
		reply, err = conn.Do(command, args...)
	}
	if err != nil && ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return reply, err
}

// WithLock waits for the exclusive lock, renews it while work runs, and releases it, even after a panic.
//
// If the lock is lost, the context of work is cancelled, and the result is ErrLockLost. No cancellation reaches a
// paused process in time, so work must send the fencing token with its writes.
func (g Gateway) WithLock(ctx context.Context, name string, ttl time.Duration,
	work func(ctx context.Context, token int64) error) (err error) {
	grant, err := redis.Values(g.Do(ctx, "LOCK.ACQUIRE", name, "EXCLUSIVE", "TTL", ttl.Milliseconds(), "WAIT", "FOREVER"))
	if err != nil {
		return fmt.Errorf("acquiring %s: %w", name, err)
	}
	held := lock{gateway: g, name: name, ttl: ttl}
	if err := redis.ScanStruct(grant, &held); err != nil {
		return err
	}
	defer func() {
		if isStale(held.release()) {
			err = ErrLockLost
		}
	}()
	// The TTL began at an unknown time during the wait. A first renewal gives it a known start.
	held.safeUntil = held.deadlineFromNow()
	if err := held.renew(ctx); err != nil {
		return err
	}

	// Renewals outlast the caller's context, because work needs the lock until it has returned.
	renewing, stopRenewing := context.WithCancel(context.Background())
	defer stopRenewing()
	working, stopWork := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		ended <- held.keepRenewing(renewing)
		stopWork()
	}()
	err = work(working, held.Token)
	stopRenewing()
	if errors.Is(<-ended, ErrLockLost) || time.Now().After(held.safeUntil) {
		return ErrLockLost
	}
	return err
}

type lock struct {
	ID        string `redis:"lock_id"`
	Token     int64  `redis:"token"`
	gateway   Gateway
	name      string
	ttl       time.Duration
	safeUntil time.Time
}

// deadlineFromNow returns until when a renewal that is sent now makes the lock safe. A TTL starts no earlier than
// its request was sent, and its last fifth is the holder's time to stop.
func (l *lock) deadlineFromNow() time.Time {
	return time.Now().Add(l.ttl * 4 / 5)
}

// keepRenewing returns when ctx is cancelled or the lock is lost.
func (l *lock) keepRenewing(ctx context.Context) error {
	for {
		sleep(ctx, time.Until(l.safeUntil)-l.ttl/2)
		if err := l.renew(ctx); err != nil {
			return err
		}
	}
}

// renew keeps trying for as long as the lock is safe.
func (l *lock) renew(ctx context.Context) error {
	safe, cancel := context.WithDeadline(ctx, l.safeUntil)
	defer cancel()
	for safe.Err() == nil {
		deadline := l.deadlineFromNow()
		_, err := l.gateway.Do(safe, "LOCK.RENEW", l.name, l.ID, "TTL", l.ttl.Milliseconds())
		if err == nil {
			l.safeUntil = deadline
			return nil
		}
		if isStale(err) {
			return ErrLockLost
		}
		log.Printf("%s was not renewed: %v", l.name, err)
		sleep(safe, l.ttl/30)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return ErrLockLost
}

// release tries once. If it fails, the lock expires with its TTL.
func (l *lock) release() error {
	ctx, cancel := context.WithTimeout(context.Background(), l.ttl/3)
	defer cancel()
	_, err := l.gateway.Do(ctx, "LOCK.RELEASE", l.name, l.ID)
	if err != nil {
		log.Printf("%s was not released: %v", l.name, err)
	}
	return err
}

// isStale reports whether the server has replied that the lock is no longer held.
func isStale(err error) bool {
	reply, _ := err.(redis.Error)
	return strings.HasPrefix(string(reply), "STALE ")
}

// sleep returns early if ctx is cancelled.
func sleep(ctx context.Context, duration time.Duration) {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
