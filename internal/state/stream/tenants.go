package stream

import (
	"bytes"
	"math"
	"strings"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
)

// TenantOption is a key in a stream's metadata. It names the tokens of a subject that are the
// tenant. Permissions only see the subject of a publish, so the stream keeps the headers of a
// message from reaching the messages of other tenants. It needs Stream.SafeQueue.
//
// Subjects that lack these tokens count as one further tenant.
const TenantOption = "weir.tenant_by"

// OptionKeys returns all metadata keys that have an effect on a stream.
func OptionKeys() []string {
	return []string{consumer.MaxWaitOption, consumer.MaySkipOption, TenantOption, SharedIDsOption, api.QueueKey}
}

// tenantsOf returns nil if a configuration has no valid TenantOption. It takes no header as the
// tenant, because publishers choose their headers freely.
func tenantsOf(c *api.StreamConfig) *consumer.KeyBy {
	value := c.Metadata[TenantOption]
	if by, fault := consumer.ParseKeyBy(value); fault == "" && strings.HasPrefix(value, "subject:") {
		return &by
	}
	return nil
}

func checkTenantOption(c *api.StreamConfig) *apierr.Error {
	if value := c.Metadata[TenantOption]; value != "" && tenantsOf(c) == nil {
		return invalid("%s: %q: want tokens of the subject, such as subject:2 or subject:2,3", TenantOption, value)
	}
	return nil
}

// HasTenants reports whether TenantOption is in effect.
func (s *Stream) HasTenants() bool { return s.tenantBy != nil && s.SafeQueue }

// tenantsKey has the last sequence that was stored with tenants, once TenantOption is gone. It is
// among the origins, so it is in backups, like ancestors. No OriginKey is equal to it.
const tenantsKey = "*tenants"

// TenantsUpTo returns the sequence up to which messages of different tenants may have the same id.
// They stay in the stream when TenantOption is removed, and a source may read them later.
func (s *Stream) TenantsUpTo() uint64 {
	if s.HasTenants() {
		return math.MaxUint64
	}
	return s.origins.CopiedUpTo(tenantsKey)
}

// OnlyTenants returns what a copy of the messages needs of the former origins in a backup: how far
// the stream had tenants.
func OnlyTenants(former map[string]uint64) map[string]uint64 {
	if last := former[tenantsKey]; last > 0 {
		return map[string]uint64{tenantsKey: last}
	}
	return nil
}

// isOfTenant reports whether all subjects that a pattern matches belong to a tenant.
func (s *Stream) isOfTenant(pattern, tenant string) bool {
	if s.tenantBy.Text(pattern, nil) != tenant {
		return false
	}
	return !subject.HasWildcard(pattern) || (tenant != "" && !subject.HasWildcard(tenant))
}

// checkTenant refuses a message whose headers would change or reveal a message of another tenant.
// The schedules that the stream has already are not checked again.
func (s *Stream) checkTenant(d *directives, m *msg.Message) *apierr.Error {
	if !s.HasTenants() || d.copied {
		return nil
	}
	tenant, sched := s.tenantBy.Text(m.Subject, nil), &d.schedule
	isForeign := func(named string) bool { return named != "" && !s.isOfTenant(named, tenant) }
	replacesSubject := d.rollup != "" || sched.pattern != ""
	switch {
	case d.rollup == rollupAll, replacesSubject && isForeign(m.Subject):
		return apierr.WeirOtherTenant(headerRollup)
	case sched.target != "" && isForeign(s.subjectOf(sched.target)):
		return apierr.WeirOtherTenant(headerScheduleTarget)
	case isForeign(sched.source):
		return apierr.WeirOtherTenant(headerScheduleSource)
	case sched.next == nextPurge && isForeign(sched.scheduler):
		return apierr.WeirOtherTenant(headerScheduler)
	case isForeign(d.expectedSubject):
		return apierr.WeirOtherTenant(headerExpectedSubject)
	case d.expectedMsgID != "": // its error quotes the last id, whichever tenant has used it
		return apierr.WeirOtherTenant(headerExpectedMsgID)
	}
	return nil
}

// idOf returns the name under which the duplicate window has the id of a message on a subject. No
// header's value has a line break, so no id can pass for that of a tenant.
func (s *Stream) idOf(id, literal string) string {
	if id == "" || !s.HasTenants() {
		return id
	}
	return s.tenantBy.Text(literal, nil) + "\r\n" + id
}

// usedID returns the sequence of the message with an id, and whether that id is in the duplicate
// window for a message on a subject. An id from before TenantOption, or from a backup, counts for
// all tenants until its window ends.
func (s *Stream) usedID(id, literal string, now int64) (seq uint64, used bool) {
	seq, used = s.ids.used(id, now)
	if !used && s.HasTenants() {
		return s.ids.used(s.idOf(id, literal), now)
	}
	return seq, used
}

// TenantIDHeader has the id of a message that has left a stream with tenants. It is as long as
// Nats-Msg-Id, so that a message which has just fitted a limit still fits it.
const TenantIDHeader = "Weir-Msg-Id"

var (
	idLine       = []byte("\r\n" + headerMsgID + ":")
	tenantIDLine = []byte("\r\n" + TenantIDHeader + ":")
)

// WithTenantID returns the header with which a message of a stream with tenants goes to a mirror or
// source, or is republished. Its id gets a name that no stream acts on. Otherwise a later stream
// would drop the message if another tenant has used the same id.
func WithTenantID(header []byte) []byte {
	if !bytes.Contains(header, idLine) {
		return header
	}
	return bytes.ReplaceAll(header, idLine, tenantIDLine)
}
