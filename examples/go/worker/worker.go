package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"runtime/debug"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"
)

// errHandBack makes settle return a message without using up a delivery.
var errHandBack = errors.New("handed back")

// Message is one delivery of a message.
type Message struct {
	ID         string `redis:"id"`
	Key        string `redis:"key"`
	Payload    []byte `redis:"payload"`
	Deliveries int    `redis:"deliveries"`
	Receipt    string `redis:"receipt"`
}

// Worker processes the messages of a topic at least once. It has no failover, because the gateway does that.
type Worker struct {
	Gateway      *redis.Pool
	Topic, Group string
	// Handle processes a message. An error or a panic is a failed delivery. The context is cancelled if the
	// server reports that the delivery has expired, because another worker may then have the message.
	Handle func(context.Context, Message) error

	gate gate
}

// topicInfo is the part of QUEUE.INFO that a worker needs.
type topicInfo struct {
	VisibilityMs int64 `redis:"visibility_ms"`
	MaxDeliver   int   `redis:"max_deliver"`
}

// Run handles up to concurrency messages at a time, until ctx is cancelled or an error occurs that retrying
// cannot cure. It lets the running handlers finish before it returns.
func (w *Worker) Run(ctx context.Context, concurrency int) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	results := make(chan error)
	for i := 0; i < concurrency; i++ {
		go func() { results <- w.consume(ctx) }()
	}
	var first error
	for i := 0; i < concurrency; i++ {
		if err := <-results; err != nil && first == nil {
			first = err
			stop()
		}
	}
	return first
}

// consume runs one consumer at a time. After a temporary error, it starts a new one.
func (w *Worker) consume(ctx context.Context) error {
	for ctx.Err() == nil {
		err := w.runConsumer(ctx)
		if !isTemporary(err) {
			return err
		}
		log.Printf("retrying after: %v", err)
		time.Sleep(200 * time.Millisecond)
	}
	return nil
}

// runConsumer joins the consumer group under a new name, and handles one message after another.
func (w *Worker) runConsumer(ctx context.Context) error {
	var random [8]byte
	if _, err := rand.Read(random[:]); err != nil {
		return err
	}
	name := fmt.Sprintf("go-%x", random)
	if _, err := w.do("QUEUE.JOIN", "CONSUMER", name, "SHARED"); err != nil {
		return err
	}
	// Leaving returns a message whose reply was lost. If it fails, the visibility timeout does the same.
	defer w.do("QUEUE.LEAVE", "CONSUMER", name)
	topic, err := w.readTopic()
	for err == nil && ctx.Err() == nil {
		if w.gate.closed.Load() {
			time.Sleep(gateTick)
		} else {
			err = w.handleNext(name, topic)
		}
	}
	return err
}

// handleNext waits up to a second for a message, and handles it.
func (w *Worker) handleNext(consumer string, topic topicInfo) error {
	w.gate.busy.Add(1)
	defer w.gate.busy.Add(-1)
	// Passing VISIBILITY keeps the extensions on time even if the topic is altered later.
	replies, err := redis.Values(w.do("QUEUE.CONSUME", "CONSUMER", consumer, "SHARED",
		"COUNT", 1, "BLOCK", 1000, "VISIBILITY", topic.VisibilityMs))
	if err != nil || len(replies) == 0 {
		return err
	}
	var message Message
	if err := scanMap(replies[0], &message); err != nil {
		return err
	}
	last := topic.MaxDeliver > 1 && message.Deliveries >= topic.MaxDeliver
	done, ok := w.gate.admit(message, last)
	if !ok {
		return w.settle(message, errHandBack)
	}
	defer done()
	return w.settle(message, w.process(message, time.Duration(topic.VisibilityMs)*time.Millisecond, last))
}

// readTopic returns the topic's options.
func (w *Worker) readTopic() (topic topicInfo, err error) {
	conn := w.Gateway.Get()
	defer conn.Close()
	reply, err := conn.Do("QUEUE.INFO", w.Topic)
	if err == nil {
		err = scanMap(reply, &topic)
	}
	return topic, err
}

// process extends the delivery while the handler runs or waits to run alone, and returns the handler's result.
func (w *Worker) process(message Message, visibility time.Duration, alone bool) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	result := make(chan error, 1)
	go func() {
		if alone {
			w.gate.waitUntilAlone(ctx)
		}
		w.callHandler(ctx, message, result)
	}()
	ticker := time.NewTicker(visibility / 3)
	defer ticker.Stop()
	for {
		select {
		case err := <-result:
			return err
		case <-ticker.C:
			_, err := w.do("QUEUE.EXTEND", message.Receipt, visibility.Milliseconds())
			if errorCode(err) == "STALERECEIPT" {
				cancel()
				return <-result
			} else if err != nil {
				log.Printf("%s was not extended: %v", message.ID, err)
			}
		}
	}
}

// callHandler sends exactly one result, however the handler ends.
func (w *Worker) callHandler(ctx context.Context, message Message, result chan<- error) {
	err := errors.New("the handler did not return") // This remains after runtime.Goexit.
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("panic: %v", value)
			log.Printf("%v\n%s", err, debug.Stack())
		}
		result <- err
	}()
	err = w.Handle(ctx, message)
}

// settle acknowledges the message, or rejects it if the handler has failed.
func (w *Worker) settle(message Message, failure error) (err error) {
	if failure == nil {
		_, err = w.do("QUEUE.ACK", message.Receipt)
	} else if failure == errHandBack {
		_, err = w.do("QUEUE.NACK", message.Receipt, "DELAY", 1000, "SILENT")
	} else {
		log.Printf("%s failed: %v", message.ID, failure)
		// The server limits the length of a reason.
		_, err = w.do("QUEUE.NACK", message.Receipt, "REASON", fmt.Sprintf("%.60s", failure))
	}
	if errorCode(err) == "STALERECEIPT" {
		log.Printf("%s was lost: the receipt is stale", message.ID)
		return nil
	}
	return err
}

// do sends a command about the worker's topic and consumer group.
func (w *Worker) do(command string, args ...any) (any, error) {
	conn := w.Gateway.Get()
	defer conn.Close()
	return conn.Do(command, append([]any{w.Topic, "GROUP", w.Group}, args...)...)
}

// scanMap copies a map, which RESP2 sends as a flat list, into a struct.
func scanMap(reply, target any) error {
	fields, err := redis.Values(reply, nil)
	if err != nil {
		return err
	}
	return redis.ScanStruct(fields, target)
}

// errorCode returns the first word of an error reply, or "" for anything else.
func errorCode(err error) string {
	reply, _ := err.(redis.Error)
	code, _, _ := strings.Cut(string(reply), " ")
	return code
}

// isTemporary reports whether the error comes from an outage of the gateway or the cluster.
func isTemporary(err error) bool {
	switch errorCode(err) {
	case "LOADING", "NOQUORUM", "NOREPLICAS", "BUSY", "UNCERTAIN":
		return true
	}
	var network *net.OpError
	return errors.As(err, &network) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}
