package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestServiceOfTheManual uses the web service of docs/examples on three servers. One of them is
// killed, and then a second instance of the service replaces the first.
func TestServiceOfTheManual(t *testing.T) {
	t.Parallel()
	for _, lang := range languages {
		t.Run(lang.name, func(t *testing.T) {
			t.Parallel()
			command := []string{"node", filepath.Join(built, "service.js")}
			if lang.name == golang.name {
				command = []string{filepath.Join(t.TempDir(), "service")}
				const script = `go build -C "$CHECKOUT/jobs" -o "$OUT" ../docs/examples/service.go`
				if err := shell(t.Context(), ".", script, "OUT="+command[0]); err != nil {
					t.Fatal(err)
				}
			}
			s := newBareScene(t, lang, procs.Spec{Nodes: 3})
			old := s.startService(command)
			old.refuses()
			old.cancels()
			old.outlastsAServer()
			old.handsOverTo(command)
		})
	}
}

// service is an instance of the example.
type service struct {
	*example
	address string
}

// reply has the fields of all answers of the service.
type reply struct {
	Ref, State, Error     string
	Total, Attempts       int
	Cancelled             bool
	Progress              struct{ Rows int }
	Output                struct{ File string }
	Mail, Quotes, Exports queueCounts
}

type queueCounts struct{ Waiting, Running, Retrying, Dead, Ended int }

func (s *scene) startService(command []string) service {
	address := procs.FreeAddress(s.T)
	_, port, _ := net.SplitHostPort(address) // FreeAddress has both parts
	e := s.startExample(command, "PORT="+port)
	e.awaitOutput("ready")
	return service{e, address}
}

// ask sends a request such as "GET /status", and expects a status.
func (v service) ask(status int, request string) (r reply) {
	v.Helper()
	method, path, _ := strings.Cut(request, " ")
	req := trial.Must(http.NewRequestWithContext(v.ctx, method, "http://"+v.address+path, nil))
	req.Close = true
	response, err := http.DefaultClient.Do(req)
	if err != nil {
		v.Error(err)
		return r
	}
	defer response.Body.Close()
	err = json.NewDecoder(response.Body).Decode(&r)
	if err != nil || response.StatusCode != status {
		v.Errorf("%s: status %d instead of %d, %q, %v", request, response.StatusCode, status, r.Error, err)
	}
	return r
}

func (v service) until(what, request string, holds func(reply) bool) (r reply) {
	v.Helper()
	v.eventually(what, func(context.Context) error {
		r = v.ask(http.StatusOK, request)
		if !holds(r) && !v.Failed() {
			return fmt.Errorf("%s answers %+v", request, r)
		}
		return nil
	})
	return r
}

// beginExport returns the ref of a running export, and its path.
func (v service) beginExport(rows int) (ref, path string) {
	v.Helper()
	ref = v.ask(http.StatusAccepted, fmt.Sprint("POST /exports?rows=", rows)).Ref
	path = "/exports?ref=" + url.QueryEscape(ref)
	v.until("the export has progress", "GET "+path, func(r reply) bool { return r.State == "running" && r.Progress.Rows > 0 })
	return ref, path
}

func (v service) awaitExport(path string, rows int) reply {
	v.Helper()
	r := v.until("the export is done", "GET "+path, func(r reply) bool { return r.State == "done" })
	v.equal("the last progress", r.Progress.Rows, rows)
	v.contains(r.Output.File, ".csv")
	return r
}

func (v service) refuses() {
	v.ask(http.StatusBadRequest, "POST /quotes?items=many")
	v.ask(http.StatusBadRequest, "POST /mails?to=ada@example.com")
	v.ask(http.StatusNotFound, "GET /exports?ref=*.>")
	v.ask(http.StatusNotFound, "GET /exports?ref=*.>")
	v.equal("a cancel of no job", v.ask(http.StatusOK, "DELETE /exports?ref=default.csv.~none").Cancelled, false)
	v.contains(v.ask(http.StatusUnprocessableEntity, "POST /quotes?items=1001").Error, "we do not have so many")
}

func (v service) cancels() {
	ref, path := v.beginExport(100_000)
	v.equal("the counts", v.ask(http.StatusOK, "GET /status").Exports, queueCounts{Running: 1})
	v.equal("the cancel", v.ask(http.StatusOK, "DELETE "+path).Cancelled, true)
	v.awaitOutput("removed the partial file of " + ref)
	v.equal("the state", v.ask(http.StatusOK, "GET "+path).State, "cancelled")
}

const serviceMails = 60

// outlastsAServer kills the leader of the exports while one runs, and requests keep coming.
func (v service) outlastsAServer() {
	_, path := v.beginExport(30)
	leader := trial.Must(v.js.Stream(v.ctx, "QUEUE_exports")).CachedInfo().Cluster.Leader
	var killing sync.WaitGroup
	for i := range serviceMails {
		if i == serviceMails/3 {
			killing.Go(v.cluster.Named(leader).Kill)
		}
		mail := fmt.Sprintf("POST /mails?to=user%d@example.com&id=%[1]d", i)
		v.equal("the ref of a repeated request", v.ask(http.StatusAccepted, mail).Ref, v.ask(http.StatusAccepted, mail).Ref)
		v.equal("the quote", v.ask(http.StatusOK, fmt.Sprint("POST /quotes?items=", i)).Total, 42*i)
	}
	killing.Wait()
	v.awaitExport(path, 30)
	for i := range serviceMails {
		v.awaitOutput(fmt.Sprintf("sent to user%d@example.com", i))
	}
	v.equal("the jobs that were stored", v.awaitCount("QUEUE_mail", 0).LastSeq, serviceMails)
}

// handsOverTo deploys a new instance while an export runs that outlasts the stop's deadline.
func (v service) handsOverTo(command []string) {
	const rows = 120
	ref, path := v.beginExport(rows)
	next := v.startService(command)
	v.terminate()
	v.contains(v.output(), "removed the partial file of "+ref)
	v.equal("a quote of the new instance", next.ask(http.StatusOK, "POST /quotes?items=1").Total, 42)
	v.equal("the export's attempts", next.awaitExport(path, rows).Attempts, 1)
	next.until("all jobs have ended", "GET /status", func(r reply) bool {
		return r.Mail == queueCounts{} && r.Exports == queueCounts{Ended: 3} &&
			r.Quotes == queueCounts{Dead: 1, Ended: serviceMails + 1}
	})
	next.terminate()
}
