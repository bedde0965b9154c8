// This program uses the outbox of docs/outbox.md. DATABASE_URL and NATS_URL name its servers.
//
//	outbox order CUSTOMER ITEM   stores an order together with the job that confirms it
//	outbox relay                 moves such jobs to the queue "mail"
//
// It needs outbox.sql, and this table:
//
//	CREATE TABLE orders (customer text, item text, PRIMARY KEY (customer, item));
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"weir/jobs"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	db, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer db.Close()
	switch {
	case len(args) == 3 && args[0] == "order":
		return order(ctx, db, args[1], args[2])
	case len(args) == 1 && args[0] == "relay":
		return relay(ctx, db)
	}
	return errors.New("usage: outbox order CUSTOMER ITEM | outbox relay")
}

func order(ctx context.Context, db *pgxpool.Pool, customer, item string) error {
	return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		job := Job{Queue: "mail", Tenant: customer, Kind: "confirm", Data: item}
		if err := AddInTx(ctx, tx, job); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, "INSERT INTO orders VALUES ($1, $2)", customer, item)
		return err
	})
}

func relay(ctx context.Context, db *pgxpool.Pool) error {
	nc, err := jobs.Connect(ctx, os.Getenv("NATS_URL"))
	if err != nil {
		return err
	}
	defer nc.Close()
	queue, err := jobs.Declare(ctx, nc, "mail", jobs.Settings{DuplicateWindow: 10 * time.Minute})
	if err != nil {
		return err
	}
	Relay(ctx, db, "mail", queue)
	return nil
}
