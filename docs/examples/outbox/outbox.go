package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"weir/jobs"
)

// Job is a job for the outbox. Tenant is optional.
type Job struct {
	Queue, Tenant, Kind string
	Data                any
}

// AddInTx writes a job to the outbox. A relay adds it to its queue if the transaction commits.
func AddInTx(ctx context.Context, tx pgx.Tx, job Job) error {
	data, err := json.Marshal(job.Data)
	if err != nil {
		return err
	}
	const insert = `INSERT INTO outbox (queue, tenant, kind, data) VALUES ($1, $2, $3, $4)`
	_, err = tx.Exec(ctx, insert, job.Queue, job.Tenant, job.Kind, string(data))
	return err
}

// take reserves the first rows for ten seconds. If they still exist then, any relay takes them
// again. So a relay that hangs delays no other rows.
const take = `
	UPDATE outbox SET due = now() + interval '10 seconds'
	WHERE queue = $1 AND seq = ANY (ARRAY(
		SELECT seq FROM outbox WHERE queue = $1 AND due <= now()
		ORDER BY seq LIMIT 100 FOR UPDATE SKIP LOCKED))
	RETURNING seq, id::text, tenant, kind, data::text`

// settle deletes the rows whose jobs are stored, and moves the others behind all rows that wait. It
// checks ids, because a standby that is promoted can give the same numbers to other rows.
const settle = `
	WITH stored AS (DELETE FROM outbox WHERE queue = $1 AND seq = ANY ($2) AND id = ANY ($3))
	UPDATE outbox SET seq = DEFAULT WHERE queue = $1 AND seq = ANY ($2) AND id = ANY ($4)`

type row struct {
	Seq                    int64
	ID, Tenant, Kind, Data string
}

// Relay moves the rows with a queue's name to that queue, until ctx ends. It logs errors and tries
// again. Any number of relays can run at once.
func Relay(ctx context.Context, db *pgxpool.Pool, name string, queue *jobs.Queue) {
	for ctx.Err() == nil {
		moved, err := move(ctx, db, name, queue)
		if err != nil && ctx.Err() == nil {
			log.Printf("outbox of %s: %v", name, err)
		}
		if moved == 0 {
			select {
			case <-ctx.Done():
			case <-time.After(250 * time.Millisecond):
			}
		}
	}
}

// move adds the jobs of some rows, and deletes the rows whose jobs are stored.
func move(ctx context.Context, db *pgxpool.Pool, name string, queue *jobs.Queue) (int, error) {
	// Without a deadline, a connection that hangs would stop the relay.
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	taken, err := db.Query(ctx, take, name)
	if err != nil {
		return 0, err
	}
	rows, err := pgx.CollectRows(taken, pgx.RowToStructByPos[row])
	if err != nil || len(rows) == 0 {
		return 0, err
	}
	errs := make([]error, len(rows))
	var adding sync.WaitGroup
	for i, r := range rows {
		adding.Go(func() {
			// The id makes a second add of this row a duplicate, which is no error.
			options := jobs.AddOptions{IdempotencyKey: r.ID, Tenant: r.Tenant}
			_, errs[i] = jobs.Kind[json.RawMessage](r.Kind).Add(ctx, queue, []byte(r.Data), options)
		})
	}
	adding.Wait()
	var seqs []int64
	var stored, failed []string
	var failure error // only the last one, because a full queue refuses all rows
	for i, r := range rows {
		seqs = append(seqs, r.Seq)
		if errs[i] == nil {
			stored = append(stored, r.ID)
		} else {
			failed = append(failed, r.ID)
			failure = fmt.Errorf("row %s stays: %w", r.ID, errs[i])
		}
	}
	_, err = db.Exec(ctx, settle, name, seqs, stored, failed)
	return len(stored), errors.Join(failure, err)
}
