package jobs

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

const (
	headerSkip     = "Weir-Schedule-Skip"
	headerExpected = "Nats-Expected-Last-Subject-Sequence"
)

// repeatSubject has one token less than the subject of a delayed job, so the two never meet.
func (q *Queue) repeatSubject(tenant, name string) string {
	return q.Layout.Later + "." + tenant + "." + token(name)
}

// Repeat answers USE.REPEAT. A declaration that is unchanged writes nothing.
func Repeat(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	var req api.RepeatRequest
	if err := decode(q.request.Body, &req); err != nil {
		return nil, err
	}
	if err := cmp.Or(checkRequestID(req.ID), q.checkNames()); err != nil {
		return nil, err
	}
	schedule, err := q.scheduleOf(&req)
	if err != nil {
		return nil, err
	}
	for round := range maxRounds {
		changed, err := q.storeRepeat(ctx, "repeat "+req.ID+strconv.Itoa(round), *schedule, &req)
		if !errors.Is(err, apierr.JSStreamWrongLastSequenceErrF(0)) {
			return &api.JobResponse{Changed: changed}, err
		}
	}
	return nil, errMoved
}

// storeRepeat replaces only the schedule that it has read, so that of many instances that declare
// the same at once, one writes.
func (q *Queue) storeRepeat(ctx context.Context, id string, schedule stream.Pub, req *api.RepeatRequest) (changed int, _ error) {
	if err := q.committed(ctx); err != nil {
		return 0, err
	}
	var held msg.Message
	ok, err := q.replica.Store().Reader().LoadLast(schedule.Subject, &held, nil)
	if err != nil || (ok && isSameRepeat(&held, &schedule)) {
		return 0, err
	}
	at, err := now(q.replica)
	if err != nil {
		return 0, err
	}
	if !ok && !req.End.IsZero() && req.End.Before(at) { // each start of a program declares it again
		return 0, nil
	}
	schedule.Header = wire.AppendHeader(slices.Clone(schedule.Header), headerExpected, strconv.FormatUint(held.Seq, 10))
	if !ok && req.AtOnce {
		schedule.Header = wire.AppendHeader(schedule.Header, stream.ScheduleAtOnceHeader, "true")
	}
	body := groupstate.AppendJob(nil, &groupstate.NewJob{Pub: schedule})
	if refused := q.checkRoom(len(body)); refused != nil {
		return 0, refused
	}
	d, err := decisionOf(q.replica.Propose(ctx, &groupstate.AddJobs{Time: at.UnixNano(), Request: id, Body: body}))
	for _, p := range groupstate.DecodeAdded(d.Outcome) {
		if p.Err != nil {
			err = p.Err
		}
	}
	return 1, err
}

func (q *Queue) scheduleOf(req *api.RepeatRequest) (*stream.Pub, error) {
	literal := q.repeatSubject(q.request.Tenant, req.Name)
	target := q.Layout.Jobs + "." + q.request.Tenant + "." + q.request.Kind
	cfg := q.replica.AppliedConfig()
	switch {
	case req.Name == "" || len(req.Data) == 0:
		return nil, invalid("a repeat needs a name and data")
	case len(literal) > maxSubject || len(target) > maxSubject:
		return nil, invalid("the subject %.40s... has over %d bytes: use a shorter key or name", literal, maxSubject)
	case !req.End.IsZero() && req.End.Before(req.Start):
		return nil, invalid("a repeat cannot end before its start")
	case req.AtOnce && !req.Start.IsZero():
		return nil, invalid("a repeat either runs at once or has a start")
	case !takes(&cfg, literal):
		return nil, apierr.JSStreamNotMatchErr
	}
	pattern, err := patternOf(&req.RepeatTimes)
	if err = cmp.Or(err, q.needs(api.SharedSubjectField, target), q.needs(api.LaterField, literal)); err != nil {
		return nil, err
	}
	h, err := q.appendOptions(nil, q.request.Tenant, &api.JobOptions{Group: req.Group, Priority: req.Priority, Attempts: req.Attempts, Headers: req.Headers})
	h = appendLine(appendLine(h, headerSchedule, pattern), headerTarget, target)
	if req.Zone != "" {
		h = appendLine(h, stream.ScheduleZoneHeader, req.Zone)
	}
	if !req.Start.IsZero() {
		h = appendLine(h, stream.ScheduleStartHeader, spellTime(req.Start))
	}
	if !req.End.IsZero() {
		h = appendLine(h, stream.ScheduleEndHeader, spellTime(req.End))
	}
	if req.SkipUnfinished {
		h = appendLine(h, headerSkip, "unfinished")
	}
	return &stream.Pub{Subject: literal, Header: append(h, "\r\n"...), Data: req.Data}, err
}

// patternOf returns the stream's spelling of the times.
func patternOf(t *api.RepeatTimes) (string, error) {
	fields := strings.Fields(t.Cron)
	_, unknownZone := time.LoadLocation(t.Zone)
	switch {
	case (t.Every == 0) == (len(fields) == 0):
		return "", invalid("a repeated job has either an interval or a cron expression")
	case t.Every != 0 && (t.Every < 1000 || t.Zone != ""):
		return "", invalid("an interval is at least a second, and has no time zone")
	case t.Every%1000 != 0:
		return "", invalid("an interval has whole seconds, and not %d ms", t.Every)
	case unknownZone != nil:
		return "", apierr.JSMessageSchedulesTimeZoneInvalidErr
	case t.Every != 0:
		return "@every " + strconv.FormatInt(t.Every/1000, 10) + "s", nil
	case len(fields) == 5:
		return "0 " + strings.Join(fields, " "), nil
	}
	return strings.Join(fields, " "), nil
}

// isSameRepeat compares the data as values, because languages write the same JSON differently.
func isSameRepeat(held *msg.Message, next *stream.Pub) bool {
	for _, name := range []string{
		headerSchedule, headerTarget, stream.ScheduleZoneHeader, stream.ScheduleStartHeader, stream.ScheduleEndHeader, headerSkip,
		headerPriority, headerAttempts, headerTrack, headerGroup,
	} {
		if headerOf(held.Header, name) != headerOf(next.Header, name) {
			return false
		}
	}
	sameData := json.Valid(held.Data) && reflect.DeepEqual(valueOf(held.Data), valueOf(next.Data))
	return sameData && maps.Equal(usersHeaders(held.Header), usersHeaders(next.Header))
}

// valueOf returns the value of valid JSON. Numbers stay text, so that large ones are not rounded.
func valueOf(data []byte) (value any) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	_ = d.Decode(&value)
	return value
}
