package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/monitoring/problems"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// session is a command that talks to running servers. All such commands choose their servers, log
// in and ask questions through it.
type session struct {
	*environment
	flags    *flag.FlagSet
	audience audience
	// login is complete once the servers are chosen. given has only its flags and variables.
	login, given login
	json         bool
	changes      bool // the command changes something
	overHTTP     bool // on this machine, the command asks the monitoring port
	guessed      bool // nothing names the servers, and a context is selected

	ctx      context.Context // ends with a signal, or when the server refuses a request
	refused  context.CancelCauseFunc
	refusals *refusals // nil unless the command survives them
	nc       *nats.Conn
	input    *bufio.Reader
}

func (env *environment) newSession(name string, of audience) *session {
	s := &session{environment: env, flags: flag.NewFlagSet(name, flag.ContinueOnError), audience: of, input: bufio.NewReader(env.stdin)}
	s.login.define(s.flags)
	return s
}

// withJSON defines the flag --json.
func (s *session) withJSON() *session {
	s.flags.BoolVar(&s.json, "json", false, "")
	return s
}

// run calls work, and then closes the connection if there is one.
func (s *session) run(work func() error) error {
	interrupted, stop := s.interruptible()
	defer stop()
	s.given = s.login
	s.ctx, s.refused = context.WithCancelCause(interrupted)
	defer s.refused(nil)
	defer func() { s.nc.Close() }()
	return work()
}

// connect logs in to the servers that chooseServers has chosen.
func (s *session) connect() (err error) {
	if err := s.login.applyContext(); err != nil {
		return err
	}
	s.login.applyVariables(&s.given)
	s.nc, err = s.login.connect(s.environment, s.flags.Name(), s.refused)
	return s.withContextHint(err)
}

// withContextHint tells a script that has not reached this machine about the selected context.
func (s *session) withContextHint(err error) error {
	switch {
	case err == nil || !s.guessed || s.login.context != "":
		return err
	case s.audience == ofThisMachine:
		return fmt.Errorf("%w. To ask other servers, add --context with a context of the system account", err)
	}
	return fmt.Errorf("%w. For the selected context, add --context %s", err, problems.ShellWord(selectedContext()))
}

// connected checks the names of streams and consumers, chooses the servers, logs in, and calls
// work. Before a change it says where it is, and also if the choice was not the user's.
func (s *session) connected(names []string, work func() error) error {
	for _, name := range names {
		if name == "" || strings.ContainsAny(name, ".*> \t\r\n") {
			return fmt.Errorf("%q is not the name of a stream or consumer; see %s -h", name, s.flags.Name())
		}
	}
	return s.run(func() error {
		if err := s.chooseServers(); err != nil {
			return err
		}
		if err := s.connect(); err != nil {
			return err
		}
		if (s.changes || s.guessed) && (s.terminal || !s.json) { // scripts may join both outputs
			fmt.Fprintf(s.stderr, "Using %s.\n", s.place())
		}
		return work()
	})
}

// askUser prints a question, and returns the answer in lower case. It returns "" without input, or
// after a signal.
func (s *session) askUser(question string) string {
	fmt.Fprint(s.stderr, question)
	answer := make(chan string, 1)
	go func() { // after a signal, this read ends with the process
		line, _ := s.input.ReadString('\n')
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case word := <-answer:
		return word
	case <-s.ctx.Done():
		return ""
	}
}

// confirm asks whether to do something in the session's cluster.
func (s *session) confirm(action, consequence string) bool {
	answer := s.askUser(strings.TrimSpace(fmt.Sprintf("%s on %s? %s", action, s.place(), consequence)) + " [y/N] ")
	return answer == "y" || answer == "yes"
}

// requestTimeout allows for a search on a cold disk.
const requestTimeout = 30 * time.Second

// errOlderServers is the error of a request with a field that the servers do not know.
var errOlderServers = errors.New("the servers are too old for this command: upgrade them, or use the program of their release")

// These are the errors of a request without an answer.
var (
	errNoAnswer    = errors.New("the servers do not answer")
	errNoJetStream = errors.New("JetStream does not answer: log in as a user of the stream's account")
)

// ask sends a request to the JetStream API. answer may be nil.
func (s *session) ask(request string, body, answer any) error {
	return s.askWith(nil, request, body, answer)
}

func (s *session) askWith(header nats.Header, request string, body, answer any) error {
	subject := s.login.apiSubject(request)
	ctx, cancel := context.WithTimeoutCause(s.refusals.contextFor(s.ctx, subject), requestTimeout, errNoAnswer)
	defer cancel()
	m, err := s.nc.RequestMsgWithContext(ctx, &nats.Msg{Subject: subject, Header: header, Data: base.JSON(body)})
	if errors.Is(err, nats.ErrNoResponders) {
		return errNoJetStream
	} else if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	var response api.Response
	switch err := json.Unmarshal(m.Data, &response); {
	case err != nil:
		return err
	case response.Error == nil && answer == nil:
		return nil
	case response.Error == nil:
		return json.Unmarshal(m.Data, answer)
	case strings.Contains(response.Error.Description, "unknown field"):
		return errOlderServers
	}
	response.Error.Description = visibleWord(response.Error.Description)
	return response.Error
}

// askAsOperator sends a request that only the system account may send.
func (s *session) askAsOperator(subject string, request any) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(s.ctx, statusTimeout, errors.New("no answer: this needs a user of the system account, and a majority of the servers"))
	defer cancel()
	answer, err := s.nc.RequestWithContext(ctx, subject, base.JSON(request))
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		return nil, errors.New("log in to a cluster as a user of the system account")
	case err != nil:
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return answer.Data, nil
}

// operatorError returns the error in an answer to askAsOperator, with advice.
func operatorError(e *apierr.Error) error {
	if errors.Is(e, apierr.WeirNeedsSystemAccount) {
		return errors.New(e.Description + ". Log in with --user and --password, --creds or --context. In weir dev, that is --user sys --password sys")
	}
	return errors.New(e.Description)
}

// parseSeq reads the sequence in the first of some arguments. It returns 0 if there is none.
func parseSeq(args []string) (uint64, error) {
	if len(args) == 0 {
		return 0, nil
	}
	seq, err := strconv.ParseUint(args[0], 10, 64)
	if err != nil || seq == 0 {
		return 0, fmt.Errorf("%q is not the sequence of a message", args[0])
	}
	return seq, nil
}
