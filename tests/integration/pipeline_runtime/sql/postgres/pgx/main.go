// Reads the tables of schema.sql through pgx, in each of its modes. The argument is the port.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

const query = "SELECT name, balance, seen, tags FROM people WHERE id = ANY($1) AND seen < $2 AND score > $3 LIMIT $4"

func read(ctx context.Context, mode string) error {
	pool, err := pgxpool.New(ctx, "postgres://me@127.0.0.1:"+os.Args[1]+"/keystead?default_query_exec_mode="+mode)
	if err != nil {
		return err
	}
	defer pool.Close()
	if err := pool.Ping(ctx); err != nil {
		return err
	}
	return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		var name string
		var balance float64
		var seen time.Time
		var tags []string
		if err := tx.QueryRow(ctx, query, []int64{1, 2}, time.Now(), 0.5, 3).Scan(&name, &balance, &seen, &tags); err != nil {
			return err
		}
		if found := fmt.Sprintln(name, balance, seen.UnixMilli(), tags); found != "ann 10.25 1740988800250 [a b c]\n" {
			return fmt.Errorf("found %s", found)
		}
		return nil
	})
}

func main() {
	for _, mode := range []string{"cache_statement", "cache_describe", "describe_exec", "exec", "simple_protocol"} {
		if err := read(context.Background(), mode); err != nil {
			log.Fatal(mode, ": ", err)
		}
	}
}
