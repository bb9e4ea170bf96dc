// go-redis through a failover. A plain client must count exactly; a cluster client within what it has sent.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	mode, address, stop := os.Args[1], "127.0.0.1:"+os.Args[2], os.Args[3]
	ctx, name, patience := context.Background(), "go-"+mode, 20*time.Second
	var client redis.UniversalClient = redis.NewClient(&redis.Options{Addr: address, ReadTimeout: patience})
	// One command is in flight on the peer that dies, and a cluster client sends it again.
	var mayRepeat int64
	if mode == "cluster" {
		client, mayRepeat = redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{address}}), 1
	}
	client.HSet(ctx, name+":hash", "a", "1")
	if fields, err := client.HGetAll(ctx, name+":hash").Result(); err != nil || fields["a"] != "1" {
		log.Fatal(fields, err)
	}

	var counts [8]int64
	var acknowledged, errors, repeated int64
	for _, err := os.Stat(stop); err != nil; _, err = os.Stat(stop) {
		time.Sleep(5 * time.Millisecond)
		at := acknowledged % 8
		count, err := client.Incr(ctx, fmt.Sprint(name, ":", at)).Result()
		if err != nil && mode == "cluster" {
			errors++
			continue
		}
		if err != nil || count <= counts[at] {
			log.Fatal("a write failed or was lost: ", count, err)
		}
		repeated += count - counts[at] - 1
		counts[at] = count
		acknowledged++
	}
	fmt.Printf("go-redis, %s: %d increments, %d errors, %d repeated\n", mode, acknowledged, errors, repeated)
	if acknowledged == 0 || repeated > mayRepeat {
		os.Exit(1)
	}
}
