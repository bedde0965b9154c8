package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
)

const lettersUsage = `Works on a dead-letter queue (DLQ). STREAM is the stream that stores the dead letters,
and LETTER the sequence of one there, not that of its job. Without LETTER, a command takes
all dead letters that its flags choose. You can interrupt and repeat each command. Log in
as a user of the stream's account.

Usage:
    weir letters list STREAM [flags]
    weir letters show STREAM LETTER [flags]
    weir letters send-back STREAM [LETTER] [flags]
    weir letters discard STREAM [LETTER] [flags]

Flags:
        --reason TEXT        the worker's reason contains this text
        --subject SUBJECT    the original subject; it may have wildcards
        --since, --until TIME   when it was given up: 2h or 1d ago, or "2030-01-31 08:00"
        --stream, --consumer NAME   where it was given up
        --to-all             send back to all consumers, not only the one that gave it up
    -f, --force              discard without asking
        --json               print JSON, one object on each line
` + loginUsage

type lettersCommand struct {
	*session
	store        string
	chosen       api.LettersRequest
	toAll, force bool
}

func (env *environment) letters(args []string) error {
	c := lettersCommand{session: env.newSession("weir letters", ofAccount).withJSON()}
	c.define()
	if ok, err := env.parse(c.flags, args, lettersUsage); !ok {
		return err
	}
	verb, n := c.flags.Arg(0), c.flags.NArg()
	work := map[string]func() error{"list": c.list, "show": c.show, "send-back": c.sendBack, "discard": c.discard}[verb]
	if suggest([]string{"letters", verb}) != "" {
		return unknownCommand([]string{"letters", verb})
	}
	if work == nil || n < 2 || n > 3 || (verb == "show" && n < 3) {
		return errors.New("letters takes list, show, send-back or discard, with a stream; see weir letters -h")
	}
	seq, err := parseSeq(c.flags.Args()[2:])
	if err != nil {
		return err
	}
	if s := c.chosen.Letters.Subject; s != "" && !subject.Valid(s) {
		return fmt.Errorf("%q is not a subject", s)
	}
	c.store, c.chosen.From, c.chosen.UpTo = c.flags.Arg(1), seq, seq
	c.changes = verb == "send-back" || verb == "discard"
	return c.connected([]string{c.store}, work)
}

func (c *lettersCommand) define() {
	s := new(api.LetterSelection)
	c.chosen.Letters = s
	for name, to := range map[string]*string{"reason": &s.Reason, "subject": &s.Subject, "stream": &s.Stream, "consumer": &s.Consumer} {
		c.flags.Func(name, "", func(value string) error {
			if value == "" { // an unset variable of a script must not choose all letters
				return errors.New("it is empty")
			}
			*to = value
			return nil
		})
	}
	defineTime(c.flags, "since", func(t time.Time) { s.Since = t })
	defineTime(c.flags, "until", func(t time.Time) { s.Until = t })
	c.flags.BoolVar(&c.toAll, "to-all", false, "")
	c.flags.BoolVar(&c.force, "force", false, "")
	c.flags.BoolVar(&c.force, "f", false, "")
}

// eachPageOfLetters visits the letters that a request chooses. It sets the request's UpTo, so that
// another call leaves out newer letters.
func (c *session) eachPageOfLetters(store string, chosen *api.LettersRequest, visit func([]api.Letter) error) error {
	progress := c.newProgress()
	for req := *chosen; ; {
		var page api.LettersResponse
		if err := c.ask("STREAM.MSG.GET."+store, req, &page); err != nil {
			return err
		}
		req.From, req.UpTo, chosen.UpTo = page.Next, page.UpTo, page.UpTo
		if err := visit(page.Letters); err != nil || page.Next == 0 {
			return err
		}
		progress.show("Looking through "+visibleWord(store), page.Next, page.UpTo)
	}
}

// checkFound returns an error if the command has found no letter, and names either one letter or
// the stream of the jobs.
func (c *lettersCommand) checkFound(n int) error {
	if n > 0 {
		return nil
	}
	if stores := c.storesOfJobs(); len(stores) > 0 {
		return fmt.Errorf("%s has jobs, and stores no dead letters. They are in %s", visibleWord(c.store), visibleWord(strings.Join(stores, " and ")))
	}
	if c.chosen.From > 0 {
		return fmt.Errorf("there is no dead letter %d", c.chosen.From)
	}
	return nil
}

// storesOfJobs returns the streams to which the queues of the named stream send their letters,
// unless it is a stream for letters itself. It returns none if the user may not find that out.
func (c *lettersCommand) storesOfJobs() (stores []string) {
	of := func(stream string) (stores []string, ok bool) {
		queues, missing, err := c.queuesOf(stream)
		asked := map[string]bool{}
		for _, q := range queues {
			if !asked[q.letterSubject()] && err == nil {
				var store string
				store, err = q.letterStream()
				stores, asked[q.letterSubject()] = append(stores, store), true
			}
		}
		slices.Sort(stores)
		return slices.DeleteFunc(slices.Compact(stores), func(name string) bool { return name == "" }), err == nil && len(missing) == 0
	}
	stores, ok := of(c.store)
	if !ok || len(stores) == 0 {
		return nil
	}
	all, err := c.streamNames("")
	if err != nil || slices.ContainsFunc(all, func(stream string) bool {
		theirs, ok := of(stream)
		return !ok || slices.Contains(theirs, c.store)
	}) {
		return nil
	}
	return stores
}

func (c *lettersCommand) list() error {
	t := newTable(c.stdout)
	if !c.json {
		t.row("LETTER", "GIVEN UP", "CONSUMER", "JOB", "SUBJECT", "REASON")
	}
	listed := 0
	err := c.eachPageOfLetters(c.store, &c.chosen, func(page []api.Letter) error {
		listed += len(page)
		for _, l := range page {
			if !c.json {
				t.row(l.Seq, &l.Time, l.Consumer, l.StreamSeq, l.Subject, l.Reason)
			} else if err := printLine(c.stdout, l); err != nil {
				return err
			}
		}
		return t.Flush()
	})
	if err != nil || c.chosen.From > 0 {
		return err
	}
	return c.checkFound(listed)
}

func (c *lettersCommand) show() error {
	var page api.LettersResponse
	var stored api.StreamMsgGetResponse
	if err := c.ask("STREAM.MSG.GET."+c.store, c.chosen, &page); err != nil || len(page.Letters) == 0 {
		return cmp.Or(err, c.checkFound(0))
	}
	l := page.Letters[0]
	if err := c.ask("STREAM.MSG.GET."+c.store, api.StreamMsgGetRequest{Seq: l.Seq}, &stored); err != nil {
		return err
	}
	if c.json {
		return printLine(c.stdout, map[string]any{"letter": l, "message": stored.Message})
	}
	t := newTable(c.stdout)
	t.row("Letter", fmt.Sprintf("%d of %s", l.Seq, c.store))
	t.row("Job", fmt.Sprintf("%d of %s, consumer %s", l.StreamSeq, l.Stream, l.Consumer))
	t.row("Subject", l.Subject)
	t.row("Given up", &l.Time)
	t.row("Cause", l.Cause)
	t.attempts(l.Attempts)
	wire.VisitHeaders(stored.Message.Header, func(name, value []byte) bool {
		if !bytes.HasPrefix(name, []byte("Weir-Dead-")) {
			t.row("Header", fmt.Sprintf("%s: %s", name, value))
		}
		return true
	})
	t.row("Payload", string(stored.Message.Data))
	return t.Flush()
}

// sendBack asks for one page at a time, so that an interruption stops the server, too.
func (c *lettersCommand) sendBack() (err error) {
	const shownFailures = 10
	req := api.StreamMsgReturnRequest{From: max(c.chosen.From, 1), UpTo: c.chosen.UpTo, Letters: *c.chosen.Letters, ToConsumer: !c.toAll, OneStep: true}
	progress, returned, failed := c.newProgress(), 0, 0
	for req.From > 0 {
		var answer api.StreamMsgReturnResponse
		if err := c.ask("STREAM.MSG.RETURN."+c.store, req, &answer); err != nil {
			return stoppedAfter(returned, err)
		}
		for _, f := range answer.Failed {
			failed++
			if failed <= shownFailures {
				fmt.Fprintf(c.stderr, "Dead letter %d stays: %s\n", f.Seq, visibleWord(f.Error.Description))
			}
		}
		returned += answer.Returned
		req.From, req.UpTo = answer.Next, answer.UpTo
		progress.show("Sending back from "+visibleWord(c.store), cmp.Or(req.From, req.UpTo), req.UpTo)
	}
	if failed > 0 {
		err = fmt.Errorf("%s could not be sent back", base.Counted(failed, "dead letter"))
	}
	return cmp.Or(c.printResult("Sent back %s.", "returned", returned, "dead letter"), err, c.checkFound(returned))
}

func stoppedAfter(letters int, err error) error {
	if letters == 0 {
		return err
	}
	return fmt.Errorf("%w, after at least %s. Repeat the command for the rest", err, base.Counted(letters, "dead letter"))
}

func (c *lettersCommand) discard() error {
	if !c.force {
		if n, err := c.askToDiscard(); err != nil {
			return err
		} else if n == 0 {
			return cmp.Or(c.printResult("Discarded %s.", "discarded", 0, "dead letter"), c.checkFound(0))
		}
	}
	const atOnce = 64
	discarded := 0
	err := c.eachPageOfLetters(c.store, &c.chosen, func(page []api.Letter) error {
		errs := make([]error, len(page))
		base.Parallel(atOnce, len(page), func(i int) {
			errs[i] = c.ask("STREAM.MSG.DELETE."+c.store, api.StreamMsgDeleteRequest{Seq: page[i].Seq, NoErase: true}, nil)
		})
		errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
		discarded += len(page) - len(errs)
		if c.force && c.chosen.From > 0 && discarded == 1 && !c.json {
			errs = append(errs, c.showJobsOf(page, 1))
		}
		return cmp.Or(errs...)
	})
	if err != nil {
		return stoppedAfter(discarded, err)
	}
	return cmp.Or(c.printResult("Discarded %s.", "discarded", discarded, "dead letter"), c.checkFound(discarded))
}

// askToDiscard counts the chosen letters. If there are any, it fails unless the user agrees.
func (c *lettersCommand) askToDiscard() (n int, err error) {
	const shown = 10
	var first []api.Letter
	err = c.eachPageOfLetters(c.store, &c.chosen, func(page []api.Letter) error {
		n, first = n+len(page), append(first, page[:min(len(page), shown-len(first))]...)
		return nil
	})
	if err != nil || n == 0 {
		return 0, err
	}
	if err := c.showJobsOf(first, n); err != nil {
		return 0, err
	}
	if c.confirm(fmt.Sprintf("Discard %s of %s", base.Counted(n, "dead letter"), visibleWord(c.store)), "No worker will process them.") {
		return n, nil
	}
	return 0, errors.New("nothing was discarded; --force does not ask")
}

// showJobsOf says which jobs are in the first of n letters.
func (c *lettersCommand) showJobsOf(first []api.Letter, n int) error {
	t := newTable(c.stderr)
	t.row("LETTER", "JOB", "SUBJECT", "REASON")
	for _, l := range first {
		t.row(l.Seq, fmt.Sprint(l.StreamSeq, " of ", l.Stream), l.Subject, l.Reason)
	}
	if n > len(first) {
		fmt.Fprintf(t, "and %d more\n", n-len(first))
	}
	return t.Flush()
}
