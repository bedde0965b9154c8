package jobs

import (
	"slices"
	"time"
)

// These are options of the manual's consumer.
const (
	retryTimes = `weir.retry_after: "1s,30s,10m"`
	turns      = `weir.fair_by: "subject:2"`
)

// otherType is valid JSON that the drivers' handlers cannot read.
const otherType = `{"sleep": "a text"}`

var (
	shortLived     = setup{changes: slices.Concat(twoAttempts.changes, []string{"allow_msg_schedules: true", `max_age: "1h"`})}
	ordered        = setup{changes: slices.Concat(twoAttempts.changes, []string{turns, `weir.order_by: "subject:2"`})}
	withRate       = setup{changes: slices.Concat(twoAttempts.changes, []string{turns, `weir.rate: "20/s"`})}
	withTenantRate = setup{changes: slices.Concat(twoAttempts.changes, []string{turns, turns + `, weir.tenant_rate: "20/s"`})}
	fewPending     = setup{changes: []string{retryTimes, "", "max_deliver: 5", "max_deliver: 2, max_ack_pending: 3"}}
	endless        = setup{changes: slices.Concat(noOptions.changes, []string{", max_deliver: 5", ""})}
)

// A misfit is a job of an unknown kind, or with data of another type.
var misfitCases = []jobCase{
	{"a deploy with a new kind", oneAttempt, deployOfNewKind},
	{"misfits in a queue with max_age", shortLived, misfitsThatWouldExpire},
	{"misfits in a queue with an order", ordered, misfitsBeforeGoodJobs},
	{"misfits in a queue with a rate", withRate, misfitsLeaveTheRate},
	{"misfits in a queue with a tenant's rate", withTenantRate, misfitsLeaveTheRate},
	{"misfits that count for max_ack_pending", fewPending, misfitsBeforeGoodJobs},
	{"misfits in a queue without options", endless, misfitsPause},
}

// deployOfNewKind has one attempt for each job, which the old worker must not use.
func deployOfNewKind(s *scene) {
	old := s.start().work(nil)
	s.fill(30, "toString", "{}")
	s.fill(1, "mail", otherType)
	old.awaitError(`put off until it is a day old: this worker has no handler for the kind "toString"`)
	old.awaitError("put off until it is ten minutes old: unreadable payload")
	s.start().work(with{"kinds": []string{"toString"}, "concurrency": 1}).firstAttempts(30)
	s.awaitCount("JOBS", 1)
	s.awaitCount("DEAD", 0)
	if reports := len(old.seen("error")); reports > 2*3 { // a case has three minutes
		s.Errorf("there are %d reports, and not one a minute for each kind", reports)
	}
}

// misfitsThatWouldExpire cannot wait for a day, so they have to become dead letters.
func misfitsThatWouldExpire(s *scene) {
	s.start().work(nil)
	s.fill(1, "video", "{}")
	s.fill(1, "mail", otherType)
	s.awaitCount("DEAD", 2)
}

// misfitsBeforeGoodJobs has a queue with two attempts, in which a job that waits holds up others.
func misfitsBeforeGoodJobs(s *scene) {
	const each, good = 3, 10
	s.fill(each, "mail", otherType)
	s.fill(each, "video", "{}")
	s.fill(good, "mail", "{}")
	s.start().work(nil).firstAttempts(good)
	s.awaitCount("DEAD", 2*each)
	s.equal("the deliveries", s.consumer().Delivered.Consumer, each+2*each+good)
}

// misfitsLeaveTheRate has as many misfits as the queue begins in a second. They wait for a newer
// worker, and do not return while the good jobs run.
func misfitsLeaveTheRate(s *scene) {
	const each, good = 10, 60
	s.fill(each, "mail", otherType)
	s.fill(each, "video", "{}")
	s.fill(good, "mail", "{}")
	began := time.Now()
	s.start().work(nil).firstAttempts(good)
	s.awaitCount("JOBS", 2*each)
	s.awaitCount("DEAD", 0)
	deliveries := s.consumer().Delivered.Consumer
	returns := uint64(time.Since(began) / (15 * time.Second)) // that is the shortest pause
	if most := good + 2*each*(1+returns); deliveries > most {
		s.Errorf("there were %d deliveries, want at most %d", deliveries, most)
	}
}

// misfitsPause has a queue that retries without a pause, and without an end.
func misfitsPause(s *scene) {
	s.fill(1, "mail", otherType)
	s.fill(1, "video", "{}")
	s.fill(10, "mail", "{}")
	began := time.Now()
	p := s.start().work(nil)
	p.firstAttempts(10)
	p.await(1+3, "error")
	if took := time.Since(began); took < 2*time.Second {
		s.Errorf("the unknown kind has failed three times in %v", took)
	}
	s.equal("the job that is left", s.awaitCount("JOBS", 1).FirstSeq, 2)
}
