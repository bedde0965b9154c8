//go:build ignore

// A web service with three queues, for ../application.md. Run any number of instances.
//
//	POST /mails?to=ADDRESS&id=ID  sends an e-mail; a repeated request with this id sends no second
//	POST /quotes?items=N          waits for a job, and answers with its output
//	POST /exports?rows=N          begins a long job, and answers with its ref
//	GET /exports?ref=REF          shows its state, progress and output
//	DELETE /exports?ref=REF       cancels it
//	GET /status                   counts the jobs of each queue
//
// It has no login, so it listens only on this machine.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"regexp"
	"strconv"
	"sync"
	"syscall"
	"time"

	"weir/jobs"
)

const (
	send  jobs.Kind[Email] = "send"
	quote jobs.Kind[int]   = "quote"
	csv   jobs.Kind[int]   = "csv"
)

type Email struct {
	To string `json:"to"`
}

type object = map[string]any

type service struct{ mail, quotes, exports *jobs.Queue }

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	nc, err := jobs.Connect(ctx, os.Getenv("NATS_URL"))
	if err != nil {
		return err
	}
	defer nc.Close()
	mail, err1 := jobs.Declare(ctx, nc, "mail", jobs.Settings{Attempts: 8, Rate: "100/s"})
	quotes, err2 := jobs.Declare(ctx, nc, "quotes", jobs.Settings{Track: true, KeepTracked: 10 * time.Minute})
	exports, err3 := jobs.Declare(ctx, nc, "exports", jobs.Settings{Track: true})
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:"+cmp.Or(os.Getenv("PORT"), "8080"))
	if err != nil {
		return err
	}
	server := &http.Server{Handler: service{mail, quotes, exports}.routes(), ReadHeaderTimeout: 10 * time.Second}

	var parts sync.WaitGroup
	ends := make(chan error, 4) // one for each part
	start := func(part func() error) {
		parts.Go(func() {
			ends <- part()
			stop() // if one part fails, the others end, too
		})
	}
	working, stopWork := context.WithCancel(context.Background())
	work := func(queue *jobs.Queue, o jobs.WorkOptions, handler jobs.Handler) {
		o.StopTimeout = 5 * time.Second
		start(func() error { return queue.Work(working, o, handler) })
	}
	work(mail, jobs.WorkOptions{Concurrency: 10}, send.Handle(runSend))
	work(quotes, jobs.WorkOptions{Concurrency: 20, Timeout: 5 * time.Second}, quote.Handle(runQuote))
	work(exports, jobs.WorkOptions{Concurrency: 2}, csv.Handle(runCSV))
	start(func() error { return server.Serve(listener) })
	fmt.Println("ready")

	// The open requests end first, because they may wait for jobs. Jobs that still run after five
	// more seconds return to their queues, for another instance.
	<-ctx.Done()
	err = server.Shutdown(working)
	stopWork()
	parts.Wait()
	close(ends)
	for end := range ends {
		if !errors.Is(end, http.ErrServerClosed) {
			err = errors.Join(err, end)
		}
	}
	return err
}

func runSend(_ context.Context, job *jobs.Job[Email]) error {
	fmt.Println("sent to", job.Data.To)
	return nil
}

func runQuote(_ context.Context, job *jobs.Job[int]) error {
	if job.Data > 1000 {
		return jobs.Permanent(errors.New("we do not have so many"))
	}
	job.SetOutput(object{"total": 42 * job.Data})
	return nil
}

func runCSV(ctx context.Context, job *jobs.Job[int]) error {
	for row := 1; row <= job.Data; row++ {
		select {
		case <-time.After(100 * time.Millisecond): // stands for your work
		case <-ctx.Done(): // at a cancel, or at the stop's deadline
			fmt.Println("removed the partial file of", job.Ref)
			return ctx.Err()
		}
		if err := job.SetProgress(object{"rows": row}); err != nil {
			return err
		}
	}
	job.SetOutput(object{"file": job.ID + ".csv"})
	return nil
}

var (
	errInvalid = errors.New("is invalid")
	idSyntax   = regexp.MustCompile(`^[\w-]{1,100}$`)
)

func (s service) routes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /mails", answer(http.StatusAccepted, s.addMail))
	mux.Handle("POST /quotes", answer(http.StatusOK, s.awaitQuote))
	mux.Handle("POST /exports", answer(http.StatusAccepted, s.addExport))
	mux.Handle("GET /exports", answer(http.StatusOK, s.getExport))
	mux.Handle("DELETE /exports", answer(http.StatusOK, s.cancelExport))
	mux.Handle("GET /status", answer(http.StatusOK, s.count))
	return mux
}

func (s service) addMail(r *http.Request) (any, error) {
	to, id := r.FormValue("to"), r.FormValue("id")
	if to == "" || !idSyntax.MatchString(id) {
		return nil, fmt.Errorf("to or id %w", errInvalid)
	}
	added, err := send.Add(r.Context(), s.mail, Email{to}, jobs.AddOptions{IdempotencyKey: id})
	return object{"ref": added.Ref}, err
}

func (s service) awaitQuote(r *http.Request) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), 10*time.Second)
	defer cancel()
	items, err := number(r, "items")
	if err != nil {
		return nil, err
	}
	added, err := quote.Add(ctx, s.quotes, items, jobs.AddOptions{})
	if err != nil {
		return nil, err
	}
	var output object
	err = s.quotes.Wait(ctx, added.Ref, &output)
	return output, err
}

func (s service) addExport(r *http.Request) (any, error) {
	rows, err := number(r, "rows")
	if err != nil {
		return nil, err
	}
	added, err := csv.Add(r.Context(), s.exports, rows, jobs.AddOptions{})
	return object{"ref": added.Ref}, err
}

func (s service) getExport(r *http.Request) (any, error) {
	return s.exports.Get(r.Context(), r.FormValue("ref"))
}

func (s service) cancelExport(r *http.Request) (any, error) {
	cancelled, err := s.exports.Cancel(r.Context(), r.FormValue("ref"))
	return object{"cancelled": cancelled}, err
}

func (s service) count(r *http.Request) (any, error) {
	mail, err1 := s.mail.Count(r.Context())
	quotes, err2 := s.quotes.Count(r.Context())
	exports, err3 := s.exports.Count(r.Context())
	return object{"mail": mail, "quotes": quotes, "exports": exports}, errors.Join(err1, err2, err3)
}

func number(r *http.Request, name string) (int, error) {
	n, err := strconv.Atoi(r.FormValue(name))
	if err != nil || n < 0 || n > 999_999 {
		return 0, fmt.Errorf("%s %w", name, errInvalid)
	}
	return n, nil
}

// answer writes what a function returns as JSON.
func answer(success int, f func(*http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		status := success
		body, err := f(r)
		if err != nil {
			status, body = statusOf(err), object{"error": err.Error()}
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		if err := json.NewEncoder(w).Encode(body); err != nil {
			log.Print(err)
		}
	}
}

func statusOf(err error) int {
	switch {
	case errors.Is(err, errInvalid):
		return http.StatusBadRequest
	case errors.Is(err, jobs.ErrNoJob):
		return http.StatusNotFound
	case errors.Is(err, jobs.ErrFailed):
		return http.StatusUnprocessableEntity
	}
	return http.StatusServiceUnavailable
}
