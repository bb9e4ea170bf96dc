// A Keystead client in Go: it creates a map, increments a counter exactly once despite retries, and reads errors.
//
//	./generate.sh && go run . 127.0.0.1:7401
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	pb "keystead/v1"
)

// detail returns Keystead's error from a failed call, or nil if the transport failed.
func detail(err error) *pb.Error {
	for _, each := range status.Convert(err).Details() {
		if found, ok := each.(*pb.Error); ok {
			return found
		}
	}
	return nil
}

func retryable(err error) bool {
	if found := detail(err); found != nil {
		return found.Retry == pb.Retry_RETRY_SAME_PEER || found.Retry == pb.Retry_RETRY_OTHER_PEER
	}
	return status.Code(err) == codes.Unavailable
}

// retry resends a unary call until its context ends. Writes need a session stamp for this to be safe.
func retry(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, 300*time.Millisecond) {
		err := invoke(ctx, method, request, reply, conn, options...)
		if err == nil || !retryable(err) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(pause):
		}
	}
}

func connect(address string) (*grpc.ClientConn, error) {
	// By default gRPC waits up to two minutes between reconnects, and accepts replies of at most 4 MiB.
	reconnect := backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}
	return grpc.NewClient(address,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: 5 * time.Second}),
		grpc.WithDefaultCallOptions(grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(64<<20)),
		grpc.WithUnaryInterceptor(retry))
}

func run(address string) error {
	conn, err := connect(address)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	cluster, kv := pb.NewClusterClient(conn), pb.NewKvClient(conn)

	visits := &pb.CreateMapRequest{
		Name: "visits", KeyCodec: pb.KeyCodec_KEY_CODEC_UTF8, ValueCodec: pb.ValueCodec_VALUE_CODEC_I64,
	}
	if _, err := cluster.CreateMap(ctx, visits); err != nil {
		return err
	}
	now, err := cluster.Time(ctx, &pb.TimeRequest{})
	if err != nil {
		return err
	}

	// The second call repeats the stamp, as a retry would, so it gets the first call's answer.
	stamp := &pb.SessionStamp{Session: rand.Uint64() | 1, Number: 1, LowestUnanswered: 1, FirstSent: now.Time}
	add := &pb.IncrementRequest{Options: &pb.RequestOptions{Stamp: stamp}, Map: "visits", Key: []byte("home"), Delta: 1}
	for range 2 {
		sum, err := kv.Increment(ctx, add)
		if err != nil {
			return err
		}
		fmt.Println("visits:", sum.Value)
	}

	_, err = kv.Get(ctx, &pb.GetRequest{Map: "no-such-map", Key: []byte("home")})
	found := detail(err)
	if found == nil {
		return fmt.Errorf("expected an error with details, got %v", err)
	}
	fmt.Println("error:", status.Code(err), found.Code, found.Retry, found.What)
	return nil
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: go run . HOST:PORT")
	}
	if err := run(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}
