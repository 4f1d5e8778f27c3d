// sentinel_go_redis PORT...: go-redis finds a node through Sentinel and prints what INCR answers, again and again.
// The timeouts are those of docs/sentinel.md.
package main

import (
	"fmt"
	"os"
	"time"

	"gopkg.in/redis.v5"
)

func main() {
	var nodes []string
	for _, port := range os.Args[1:] {
		nodes = append(nodes, "127.0.0.1:"+port)
	}
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName:    "mymaster",
		SentinelAddrs: nodes,
		DialTimeout:   10 * time.Second,
		ReadTimeout:   time.Second,
	})
	for {
		if count, err := client.Incr(os.Getenv("COUNTER")).Result(); err == nil {
			fmt.Println(count)
		} else {
			fmt.Fprintln(os.Stderr, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}
