// Sends SETs of random keys over 50 connections to the loopback ports in its arguments, and prints their rate.
// Unlike redis-benchmark, it can end each pipeline with WAIT 1.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

func main() {
	ms := flag.Int("ms", 5000, "how long to run")
	depth := flag.Int("depth", 1, "SETs per pipeline")
	wait := flag.Bool("wait", false, "end each pipeline with WAIT 1")
	flag.Parse()
	var total atomic.Int64
	var clients sync.WaitGroup
	began := time.Now()
	for client := 0; client < 50; client++ {
		connection, err := net.Dial("tcp", "127.0.0.1:"+flag.Arg(client%flag.NArg()))
		if err != nil {
			log.Fatal(err)
		}
		clients.Add(1)
		go func() {
			defer clients.Done()
			replies, request := bufio.NewReader(connection), []byte{}
			for time.Since(began).Milliseconds() < int64(*ms) {
				request = request[:0]
				for i := 0; i < *depth; i++ {
					request = fmt.Appendf(request, "*3\r\n$3\r\nSET\r\n$16\r\nkey:%012d\r\n$3\r\nxxx\r\n", rand.Intn(100000))
				}
				expected := *depth
				if *wait {
					request, expected = append(request, "WAIT 1 0\r\n"...), expected+1
				}
				if _, err := connection.Write(request); err != nil {
					log.Fatal(err)
				}
				for i := 0; i < expected; i++ {
					if line, err := replies.ReadSlice('\n'); err != nil || line[0] == '-' {
						log.Fatal(string(line), err)
					}
				}
				total.Add(int64(*depth))
			}
		}()
	}
	clients.Wait()
	fmt.Println(float64(total.Load()) / time.Since(began).Seconds())
}
