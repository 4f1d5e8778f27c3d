// Lock writes a report under a renewed lock, through a gateway. It exits with 1 unless the report is complete.
package main

import (
	"context"
	"flag"
	"log"
	"os/signal"
	"syscall"
	"time"
)

// writeReport stands for real work. FENCE refuses its writes once the lock has passed to a later holder.
func writeReport(ctx context.Context, gateway Gateway, token int64, duration time.Duration) error {
	for page, end := 1, time.Now().Add(duration); page == 1 || time.Now().Before(end); page++ {
		if _, err := gateway.Do(ctx, "SET", "report:progress", page, "FENCE", "report", token); err != nil {
			return err
		}
		sleep(ctx, 200*time.Millisecond)
	}
	return nil
}

func main() {
	url := flag.String("gateway", "redis://localhost:7379", "the gateway's URL")
	ttl := flag.Duration("ttl", 30*time.Second, "how long the lock outlasts this process")
	duration := flag.Duration("work", 10*time.Second, "how long the report takes")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	gateway := Gateway(*url)
	err := gateway.WithLock(ctx, "report", *ttl, func(ctx context.Context, token int64) error {
		log.Printf("holding the lock with token %d", token)
		return writeReport(ctx, gateway, token, *duration)
	})
	if err != nil {
		log.Fatal(err)
	}
	log.Print("the report is complete")
}
