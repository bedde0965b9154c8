package jobs

import (
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// expiry is what a worker knows of its stream's max_age.
type expiry struct {
	mu    sync.Mutex
	read  time.Time
	keeps bool
}

// keepsForADay reports whether a job is sure to outlast its wait for a newer worker, and its
// retries after that. Otherwise it could expire without a dead letter.
func (w *worker) keepsForADay(a *attempt) bool {
	if w.named != nil {
		return true
	}
	e := &w.expiry
	e.mu.Lock()
	defer e.mu.Unlock()
	if time.Since(e.read) > time.Minute {
		var config struct {
			MaxAge time.Duration `json:"max_age"`
		}
		info, err := w.sendNow(w.answers, request{Msg: &nats.Msg{Subject: w.config.API + ".STREAM.INFO." + w.config.Stream}})
		if err == nil {
			err = json.Unmarshal(info.Config, &config)
		}
		if err != nil {
			w.report(a, "cannot wait for a newer worker", fmt.Errorf("the stream's max_age is unknown: %w", err))
		}
		e.read, e.keeps = time.Now(), err == nil && (config.MaxAge == 0 || config.MaxAge >= 2*misfitPatience)
	}
	return e.keeps && a.Header.Get("Nats-TTL") == ""
}
