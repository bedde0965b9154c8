package mqtt

import (
	"cmp"
	"errors"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
)

// The streams of an account, under the names and with the subjects of nats-server.
const (
	streamSessions = "$MQTT_sess"
	streamMessages = "$MQTT_msgs"
	streamRetained = "$MQTT_rmsgs"
	streamReceived = "$MQTT_qos2in"
	streamReleased = "$MQTT_out"

	subjectSessions = "$MQTT.sess."
	subjectMessages = "$MQTT.msgs."
	subjectRetained = "$MQTT.rmsgs."
	subjectReceived = "$MQTT.qos2.in."
	subjectReleased = "$MQTT.out.pubrel."
)

const duplicateWindow = 2 * time.Minute

func (s *store) streams(replicas int) []api.StreamConfig {
	perSubject := func(name, subj string) api.StreamConfig {
		return api.StreamConfig{Name: name, Subjects: []string{subj + ">"}, MaxMsgsPer: 1, AllowDirect: true}
	}
	received := perSubject(streamReceived, subjectReceived)
	received.Discard, received.DiscardNewPer = api.DiscardNew, true
	all := []api.StreamConfig{
		perSubject(streamSessions, subjectSessions+s.domain),
		{Name: streamMessages, Subjects: []string{subjectMessages + ">"}, Retention: api.InterestRetention},
		perSubject(streamRetained, subjectRetained),
		received,
		{Name: streamReleased, Subjects: []string{"$MQTT.out.>"}, Retention: api.InterestRetention},
	}
	for i := range all {
		c := &all[i]
		c.Storage, c.Compression, c.Discard = api.FileStorage, api.NoCompression, cmp.Or(c.Discard, api.DiscardOld)
		c.Retention = cmp.Or(c.Retention, api.LimitsRetention)
		c.MaxConsumers, c.MaxMsgs, c.MaxBytes, c.MaxMsgSize, c.Duplicates, c.Replicas = -1, -1, -1, -1, duplicateWindow, replicas
		c.AllowMsgTTL = true // the stream deletes messages that have an expiry
		if c.MaxMsgsPer == 0 {
			c.MaxMsgsPer = -1
		}
	}
	return all
}

// prepare creates the missing streams. A stream that an operator or another server has created
// keeps its settings, except that message TTLs are enabled, and so are direct gets, by which
// sessions and retained messages are read.
func (s *store) prepare() error {
	began := s.service.cfg.Clock.Now()
	s.setup.Lock()
	defer s.setup.Unlock()
	switch {
	case s.ready:
		return nil
	case s.failure != nil && s.failedAt.After(began):
		return s.failure
	}
	s.failure = s.makeStreams()
	if s.failure == nil {
		s.service.mu.Lock()
		s.service.adoptWillsLocked(s, maxAdoptions) // for servers that stopped while no other server ran
		s.service.mu.Unlock()
	}
	s.ready, s.failedAt = s.failure == nil, s.service.cfg.Clock.Now()
	return s.failure
}

func (s *store) makeStreams() error {
	replicas := s.service.replicas()
	s.service.cfg.Logger.Noticef("Creating MQTT streams/consumers with replicas %d for account %q", replicas, s.account.Name())
	for _, c := range s.streams(replicas) {
		err := s.do("STREAM.CREATE."+c.Name, c, nil)
		for errors.Is(err, apierr.JSClusterNoPeersErrF("")) && c.Replicas > 1 { // the cluster is still starting
			c.Replicas--
			err = s.do("STREAM.CREATE."+c.Name, c, nil)
		}
		if errors.Is(err, apierr.JSStreamNameExistErr) {
			err = s.adopt(&c)
		}
		if err == nil {
			err = s.awaitLeader(&c)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitLeader waits until a stream accepts publishes. After a restart, that is later than the API
// answers for the stream. It sends a message that the stream must refuse. Any refusal, such as for
// lack of room, shows that the stream has a leader.
func (s *store) awaitLeader(c *api.StreamConfig) error {
	subj := strings.TrimSuffix(c.Subjects[0], ">") + "none"
	header := wire.HeaderBlock("Nats-Expected-Stream", "none")
	err := s.patiently(func() error {
		_, err := s.publishNow(subj, header, nil)
		return err
	})
	if isTemporary(err) {
		return err
	}
	return nil
}

// adopt uses an existing stream whose settings differ, and enables the features that MQTT needs.
func (s *store) adopt(want *api.StreamConfig) error {
	var info api.StreamInfo
	if err := s.do("STREAM.INFO."+want.Name, struct{}{}, &info); err != nil {
		return err
	}
	have := info.Config
	if r := s.service.block.Load().StreamReplicas; r != 0 && r != have.Replicas {
		s.service.cfg.Logger.Warnf("MQTT %s stream replicas mismatch: current is %v but configuration is %v for '%s > %s'", want.Name, have.Replicas, r, s.account.Name(), want.Name)
	}
	if have.AllowMsgTTL && (have.AllowDirect || !want.AllowDirect) {
		return nil
	}
	have.AllowMsgTTL, have.AllowDirect = true, have.AllowDirect || want.AllowDirect
	return s.do("STREAM.UPDATE."+want.Name, have, nil)
}

// receivedSubject returns the prefix of the subjects under which a client's QoS 2 messages wait for
// PUBREL.
func receivedSubject(clientID string) string {
	if strings.Contains(clientID, ".") || !subject.ValidLiteral(clientID) {
		clientID = "%" + base.ShortName(clientID)
	}
	return subjectReceived + clientID + "."
}
