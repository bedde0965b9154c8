package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/conformance/internal/trial"
)

// check wants each message to reach each subscription once, and each queue group once in all; each
// request to get one answer; and copies of streams to be equal to their origins.
func (l *linkLoad) check(ctx context.Context) {
	l.n.t.Helper()
	l.reaches(ctx)
	l.checkMessages(ctx)
	l.checkRequests(ctx)
	l.checkNoDoubles()
	for _, s := range l.streams {
		s.check(ctx)
	}
}

// reaches waits until clients of all servers reach those of all others.
func (l *linkLoad) reaches(ctx context.Context) {
	l.n.t.Helper()
	since := time.Now()
	l.n.eventually(ctx, "all servers reach each other", func(ctx context.Context) error {
		var texts []string
		for _, node := range l.n.nodes() {
			texts = append(texts, l.publish(node.Name, forAll))
		}
		var err error
		for range 20 {
			if err = l.missing(forAll, texts); err == nil {
				break
			}
			trial.Pause(ctx)
		}
		return err
	})
	l.n.faults.Note("all servers reach each other after %v", time.Since(since).Round(time.Millisecond))
}

// audiences returns the active subscriptions on a subject. The members of a queue group form one
// audience.
func (l *linkLoad) audiences(subject string) map[string][]*listener {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := map[string][]*listener{}
	for i, s := range l.listener {
		switch {
		case s.subject != subject || s.ended:
		case s.queue == "":
			all[fmt.Sprintf("subscription %d on %s", i, s.server)] = []*listener{s}
		default:
			all["queue group "+s.queue] = append(all["queue group "+s.queue], s)
		}
	}
	return all
}

// counts adds up how often the members received each message.
func counts(members []*listener) map[string]int {
	sum := map[string]int{}
	for _, m := range members {
		m.mu.Lock()
		for text, n := range m.got {
			sum[text] += n
		}
		m.mu.Unlock()
	}
	return sum
}

// missing returns an error if any of the messages did not reach each audience exactly once.
func (l *linkLoad) missing(subject string, texts []string) error {
	var errs []error
	for who, members := range l.audiences(subject) {
		got, wrong := counts(members), map[int][]string{}
		for _, text := range texts {
			if n := got[text]; n != 1 {
				wrong[n] = append(wrong[n], text)
			}
		}
		for n, texts := range wrong {
			errs = append(errs, fmt.Errorf("%s (%s) got %d messages %d times, such as %q", who, subject, len(texts), n, texts[0]))
		}
	}
	return errors.Join(errs...)
}

const (
	checkedMessages = 40 // per server and subject
	// quiet is how long the test waits for an unwanted second copy of a message.
	quiet = 500 * time.Millisecond
)

func (l *linkLoad) checkMessages(ctx context.Context) {
	l.n.t.Helper()
	texts := map[string][]string{}
	for range checkedMessages {
		for _, node := range l.n.nodes() {
			for i := range numSome {
				texts[some(i)] = append(texts[some(i)], l.publish(node.Name, some(i)))
			}
			for _, subject := range []string{forAll, forWorkers} {
				texts[subject] = append(texts[subject], l.publish(node.Name, subject))
			}
		}
	}
	all := func() error {
		var errs []error
		for subject, texts := range texts {
			errs = append(errs, l.missing(subject, texts))
		}
		return errors.Join(errs...)
	}
	wait, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for all() != nil && wait.Err() == nil {
		trial.Pause(wait)
	}
	<-time.After(quiet)
	if err := all(); err != nil {
		l.n.t.Errorf("when all was quiet: %v", err)
	}
}

// checkRequests sends requests from each server to each server, always with a new inbox.
func (l *linkLoad) checkRequests(ctx context.Context) {
	l.n.t.Helper()
	var running sync.WaitGroup
	for _, from := range l.n.nodes() {
		for _, to := range l.n.nodes() {
			for _, subject := range []string{toAnswer, toAnswerAt + to.Name} {
				running.Go(func() {
					if answers := l.ask(from.Name, subject); len(answers) != 1 || answers[0] == "" || subject != toAnswer && answers[0] != to.Name {
						l.n.t.Errorf("%s asked %s and got the answers %q", from.Name, subject, answers)
					}
				})
			}
		}
	}
	running.Wait()
}

func (l *linkLoad) ask(from, subject string) (answers []string) {
	nc := l.clients[from]
	inbox := nc.NewInbox()
	sub, err := nc.SubscribeSync(inbox)
	if err != nil {
		return []string{err.Error()}
	}
	defer sub.Unsubscribe()
	if err := nc.PublishRequest(subject, inbox, nil); err != nil {
		return []string{err.Error()}
	}
	for wait := 5 * time.Second; ; wait = quiet {
		m, err := sub.NextMsg(wait)
		if err != nil {
			return answers
		}
		answers = append(answers, string(m.Data))
	}
}

// checkNoDoubles wants no message to have arrived twice, also while there were faults.
//
// Where members of queue groups come and go, nats-server 2.15 delivers some messages twice, as a
// leaf node and as a hub, also without Weir. With it in the network, those subjects are left out.
func (l *linkLoad) checkNoDoubles() {
	l.n.t.Helper()
	l.mu.Lock()
	repeats := slices.ContainsFunc(l.n.sites, func(s *linkedCluster) bool { return s.program != "weir" })
	groups := map[string][]*listener{}
	for i, s := range l.listener {
		if repeats && s.subject != forAll && s.subject != forWorkers {
			continue
		}
		who := fmt.Sprintf("queue group %s on %s", s.queue, s.subject)
		if s.queue == "" {
			who = fmt.Sprintf("subscription %d on %s to %s", i, s.server, s.subject)
		}
		groups[who] = append(groups[who], s)
	}
	l.mu.Unlock()
	for who, members := range groups {
		var twice []string
		for text, n := range counts(members) {
			if n > 1 {
				twice = append(twice, fmt.Sprintf("%s: %d times", text, n))
			}
		}
		if len(twice) > 0 {
			slices.Sort(twice)
			l.n.t.Errorf("%s got %d messages more than once: %s", who, len(twice), strings.Join(twice[:min(len(twice), 5)], "; "))
		}
	}
}
