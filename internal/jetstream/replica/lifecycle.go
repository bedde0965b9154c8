package replica

import (
	"fmt"
	"slices"

	"weir/internal/base"
	"weir/internal/jetstream/ackpublish"
	"weir/internal/jetstream/deadletters"
	"weir/internal/jetstream/ingest"
	"weir/internal/jetstream/mirrors"
	"weir/internal/jetstream/quota"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/raft/rafthost"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// The table lists the activities of a replica, and what starts and ends each. A replica that stops
// ends all of them.
//
//	activity                started by            ended by
//	takes messages          the reconciler        LeaderChange, which forwards unproposed messages
//	copies other streams    the reconciler        endTerm
//	proposes deltas         LeaderChange (Ready)  endTerm
//	waits for proposals     Propose               the next leader, or a second after endTerm
//	runs consumers          their appointments    their move, a snapshot, or a disk that hangs
//	reconciles, has timers  LeaderChange          stop
//	counts as used space    Set.Open              Set.Shelve and Set.Discard

// Open opens this node's replica r of the assignment a, and starts its Raft group. initial are the
// first members of a new group. The replica serves requests once it is passed to Admit.
func (set *Set) Open(a *meta.Assignment, r base.Replica, initial []base.Replica, campaign bool) (*Stream, error) {
	s, err := newStream(set.env, a, r)
	if err != nil {
		return nil, err
	}
	if err := s.open(a, initial, campaign); err != nil {
		s.usage.Close()
		s.withdrawFacts()
		return nil, err
	}
	return s, nil
}

// newStream builds a replica and opens its store. It neither loads the state machine nor starts the
// group.
func newStream(env *Services, a *meta.Assignment, r base.Replica) (*Stream, error) {
	acc := env.Accounts.Expect(a.Account)
	if acc == nil {
		return nil, fmt.Errorf("account %q is not configured", a.Account)
	}
	s := &Stream{
		membership: membership{env: env, id: a.Group, replica: r.ID},
		acc:        acc, account: a.Account, name: a.Name,
		memory: a.Storage() == api.MemoryStorage,
		since:  env.Clock.Now(),
		opened: make(chan struct{}),
	}
	s.runners = runnerSet{byID: make(map[uint64]*runner.Runner), byName: make(map[string]*runner.Runner)}
	s.worker.republisher = republisher{Router: env.Router, Account: acc, Stream: a.Name}
	s.abandoned.turn = make(chan struct{}, 1)
	s.status.Store(working)
	s.assignment.Store(a)
	s.lead.Store(&rafthost.LeaderInfo{})
	s.leadSince.Store(&s.since)
	s.members.Store(&memberLists{})
	s.proposals = rafthost.NewProposals(env.Clock)
	s.usage = quota.NewStream(&env.Usage, a.Account, s.memory, s.quotaUsage)
	s.ingest = ingest.New(env.Ingests, ingest.Target{Account: acc, Stream: a.Name, Group: a.Group, Replica: r.ID}, ingestReplica{s}, rafthost.FirstRequest())
	s.ackPublish = ackpublish.New(s.ackPublishEnv(), rafthost.FirstRequest())
	s.letters = deadletters.New(s.lettersEnv())
	s.outbox, s.deltas = newDeltas(s, env.Clock)
	s.expiry = &expiryTimer{replica: s, clock: env.Clock, cluster: env.Clocks}
	store, err := env.Stores.DB(s.memory).Store(a.Group, r.ID)
	if err == nil {
		err = s.finishMerge(store)
	}
	if err != nil {
		return nil, fmt.Errorf("open store of stream %s: %w", a.Name, err)
	}
	s.store, s.worker.store = store, machineStore{Store: store, s: s}
	s.runners.env = s.runnerEnv()
	s.mirrors = mirrors.NewManager(env.Context, s.mirrorsEnv())
	return s, nil
}

// open loads the state machine and starts the Raft group.
func (s *Stream) open(a *meta.Assignment, initial []base.Replica, campaign bool) (err error) {
	if err := s.loadMachine(); err != nil {
		return err
	}
	s.View(s.runners.load.Count)
	s.declareFacts()
	s.usage.Update()
	if err := s.noteLogEnd(); err != nil {
		return fmt.Errorf("open log of stream %s: %w", a.Name, err)
	}
	g := rafthost.GroupConfig{
		ID: a.Group, Name: "JetStream stream " + s.account + " > " + s.name, Replica: s.replica,
		Account: s.account, Owner: OwnerOf(a), Returning: !s.env.Meta.IsCurrent(), Others: a.Members,
		Members: initial, Memory: s.memory, Machine: s, Campaign: campaign, Early: s.mayApplyEarly,
		Routine: groupstate.IsRoutine, Awaited: func(r base.ReplicaID) bool { return s.runners.load.Of(r) > 0 },
		Verified: s.isVerified,
	}
	if a.Config.PersistMode == api.AsyncPersistMode { // a stream's persist mode never changes
		g.Relaxed = func(cmd []byte) bool { return groupstate.IsPublish(cmd) || groupstate.IsVolatile(cmd) }
	} else if !s.memory {
		g.Relaxed = groupstate.IsVolatile
	}
	s.group, err = s.env.Host.Open(g)
	close(s.opened)
	if err != nil {
		return fmt.Errorf("open group of stream %s: %w", a.Name, err)
	}
	return nil
}

// loadMachine builds the state machine from the contents of the store.
func (s *Stream) loadMachine() error {
	m, err := groupstate.New(&s.worker.store, s.replica)
	if err != nil {
		return fmt.Errorf("load stream %s: %w", s.name, err)
	}
	s.store.ForgetKeys()
	s.mu.Lock()
	s.machine = m
	s.noteMachineLocked()
	for c := range m.Consumers() {
		s.noteStoredSchedules(c)
	}
	s.mu.Unlock()
	s.configureStore()
	return nil
}

// LeaderChange implements rafthost.Machine. It records the new leader, ends or begins this
// replica's term, and wakes the reconciler.
func (s *Stream) LeaderChange(l rafthost.LeaderInfo) {
	<-s.opened
	s.noteTenure(&l)
	before := s.lead.Swap(&l)
	if l.Leader == 0 {
		s.env.leaderless.add(s)
	}
	if l.Leader != 0 {
		s.lastLeader.Store(uint64(l.LeaderNode))
	}
	if l.Leader != 0 && !l.Self {
		s.former.Store(uint64(l.LeaderNode))
	}
	if before.Leader != l.Leader || before.Term != l.Term {
		s.markStale()
		s.leadSince.Store(new(s.env.Clock.Now()))
		if l.Leader != 0 {
			s.env.Counters.StreamLeaders.Add(1)
		}
	}
	if before.Self && (!l.Self || before.Term != l.Term) {
		// Proposals of an earlier term may be lost, even if this replica was elected again at once.
		s.ingest.LeadershipLost()
		s.endTerm()
	}
	s.usage.Update()
	if l.Self && l.Ready && !(before.Self && before.Ready) {
		s.ingest.TermBegan(l.Term)
		s.deltas.Propose() // the deltas that have arrived since the election
		s.env.Events.StreamLeader(s)
		s.env.Balancer.Resume()
	}
	s.ingest.More() // a former leader forwards its waiting messages to the new one
	s.outbox.Resend()
	s.runners.wakeAll()
	s.requestAppointments()
	s.reconcileSoon()
}

// endTerm ends the activities of a leader, except the ingest, which the caller stops.
func (s *Stream) endTerm() {
	s.mirrors.Stop(false)
	s.proposals.LeadershipLost()
	s.deltas.Clear()
}

// MembersChange notes the group's members.
func (s *Stream) MembersChange(voters, learners []base.Replica) {
	<-s.opened
	s.members.Store(&memberLists{voters: voters, learners: learners})
	isSelf := func(r base.Replica) bool { return r.ID == s.replica }
	if !slices.ContainsFunc(voters, isSelf) && !slices.ContainsFunc(learners, isSelf) {
		s.stopRunners(runner.CloseLeadership)
	}
	s.reconcileSoon()
}

// StepAside stops this replica from serving clients while its disk hangs. The replica cannot wait
// for the group's entries to tell it so, because they wait for the disk. Other replicas may lead
// and run its consumers already.
func (s *Stream) StepAside() {
	if l := s.lead.Load(); l.Self {
		s.lead.CompareAndSwap(l, new(s.group.Leader()))
		s.ingest.Stop()
		s.endTerm()
	}
	s.ingest.GiveUp()
	s.markStale()
	s.stopRunners(runner.CloseLeadership)
}
