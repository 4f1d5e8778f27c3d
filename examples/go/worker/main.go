// Worker processes the topic "jobs" through a gateway, until it receives SIGTERM or SIGINT.
package main

import (
	"context"
	"flag"
	"log"
	"os/signal"
	"syscall"
	"time"

	"github.com/gomodule/redigo/redis"
)

// runJob stands for real work. The payload is the job's duration, such as "45s", or the word "panic".
func runJob(ctx context.Context, message Message) error {
	log.Printf("%s started, delivery %d", message.ID, message.Deliveries)
	if string(message.Payload) == "panic" {
		panic("the job has a bug")
	}
	duration, err := time.ParseDuration(string(message.Payload))
	if err != nil {
		return err
	}
	select {
	case <-time.After(duration):
		log.Printf("%s finished", message.ID)
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func main() {
	url := flag.String("gateway", "redis://localhost:7379", "the gateway's URL")
	concurrency := flag.Int("concurrency", 4, "the number of jobs that run at a time")
	flag.Parse()
	if *concurrency < 1 {
		log.Fatal("-concurrency must be at least 1")
	}

	ctx, restoreSignals := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	go func() {
		<-ctx.Done()
		restoreSignals()
		log.Print("stopping after the running jobs, or at a second signal")
	}()

	// The timeout must exceed the gateway's REQUEST_TIMEOUT, so that a command can outlast a failover.
	dial := func() (redis.Conn, error) { return redis.DialURL(*url, redis.DialReadTimeout(time.Minute)) }
	pool := &redis.Pool{Dial: dial, MaxIdle: *concurrency}
	worker := Worker{Gateway: pool, Topic: "jobs", Group: "workers", Handle: runJob}
	if err := worker.Run(ctx, *concurrency); err != nil {
		log.Fatal(err)
	}
}
