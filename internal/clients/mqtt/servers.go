package mqtt

import (
	"slices"
	"strings"
	"time"

	"weir/internal/router"
)

// The servers with MQTT clients in an account ask each other about those clients. A question goes
// to all these servers, including the asking one, and is over when all have answered. Each server
// subscribes to the question's subject in a queue group of its own, so that every server knows
// which servers must answer.

const (
	// serversWait bounds how long a client waits for servers that do not answer, although they are
	// in the cluster.
	serversWait = 2 * time.Second
	// serversPatience is how long questions do not wait for a server that did not answer.
	serversPatience = 10 * time.Second
)

// isTrue is the suffix of an answer that means yes.
const isTrue = "!"

// answerServers registers the handler for the questions on subj. The handler must not block. It may
// call answer at any time, on any goroutine.
func (s *store) answerServers(subj string, handle func(question []byte, answer func(yes bool))) error {
	_, err := s.service.cfg.Router.Subscribe(s.account, subj, s.service.id, func(_ *router.Sub, _ router.Source, m *router.Msg) {
		reply := slices.Clone(m.Reply)
		handle(m.Payload, func(yes bool) {
			if len(reply) == 0 {
				return // the sender wants no answer
			}
			payload := s.service.id
			if yes {
				payload += isTrue
			}
			s.service.cfg.Router.Publish(s.account, router.Internal, &router.Msg{Subject: reply, Payload: []byte(payload)})
		})
	}, router.SubOptions{})
	return err
}

// askServers waits until all servers have answered a question, except servers that are down or
// hang. It may send the question twice. It reports whether any server answered yes.
func (s *store) askServers(subj string, question []byte) (yes bool) {
	return s.askThese(s.responsive(s.service.cfg.Router.QueueGroups(s.account, subj)), subj, question)
}

// askAll is like askServers, but also waits for servers that recently failed to answer. It is for
// questions that servers answer at once.
func (s *store) askAll(subj string, question []byte) (yes bool) {
	return s.askThese(s.service.cfg.Router.QueueGroups(s.account, subj), subj, question)
}

// askThese is like askServers for the given servers.
func (s *store) askThese(servers []string, subj string, question []byte) (yes bool) {
	yes, silent := s.gather(servers, subj, question, nil)
	s.giveUpOn(silent)
	return yes
}

// gather sends a question, and waits for the answers of the given servers. It reports whether any
// of them answered yes, and which are still in the cluster and have not answered in time. When
// the time is over, longer may return some more, unless it is nil.
func (s *store) gather(servers []string, subj string, question []byte, longer func() time.Duration) (yes bool, silent []string) {
	missing := slices.Clone(servers)
	late := make(chan struct{}, 1)
	timer := s.service.cfg.Clock.AfterFunc(serversWait, func() { late <- struct{}{} })
	defer timer.Stop()
	for len(missing) > 0 {
		answers, left := make(chan string, len(missing)), slices.Clone(missing) // answers may end in isTrue
		s.send(router.Requesting, subj, nil, question, &call{repeatable: true, take: func(a answer) bool {
			if a.err != nil {
				close(answers) // a server that may have had the question is offline
				return true
			}
			if i := slices.Index(left, strings.TrimSuffix(string(a.payload), isTrue)); i >= 0 {
				answers <- string(a.payload)
				left = slices.Delete(left, i, i+1)
			}
			return len(left) == 0
		}})
		for open := true; open && len(missing) > 0; {
			var name string
			select {
			case name, open = <-answers:
				name, confirms := strings.CutSuffix(name, isTrue)
				yes = yes || confirms
				missing = slices.DeleteFunc(missing, func(m string) bool { return m == name })
			case <-late:
				var more time.Duration
				if longer != nil {
					more = longer()
				}
				if more <= 0 {
					return yes, missing
				}
				timer.Reset(more)
			}
		}
		there := s.service.cfg.Router.QueueGroups(s.account, subj)
		missing = slices.DeleteFunc(missing, func(m string) bool { return !slices.Contains(there, m) })
	}
	return yes, nil
}

// responsive filters out the servers that recently failed to answer.
func (s *store) responsive(names []string) []string {
	now := s.service.cfg.Clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(names, func(name string) bool { return now.Before(s.hanging[name]) })
}

func (s *store) giveUpOn(names []string) {
	if len(names) == 0 {
		return
	}
	s.service.cfg.Logger.Debugf("%d servers with MQTT clients do not answer", len(names))
	until := s.service.cfg.Clock.Now().Add(serversPatience)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hanging = make(map[string]time.Time)
	for _, name := range names {
		s.hanging[name] = until
	}
}
