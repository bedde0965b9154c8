package jsapi

import (
	"slices"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// isForbidden reports whether the sender of the request may not publish to the subject in a field;
// see router.Router.Authorize.
func (c *call) isForbidden(field string) (forbidden bool) {
	wire.VisitHeaders(c.Header, func(key, value []byte) bool {
		forbidden = string(key) == api.ForbiddenHeader && string(value) == field
		return !forbidden
	})
	return forbidden
}

// checkDestinations refuses to make a consumer write into a stream to which the sender may not
// publish. A consumer that has the subject keeps it, as workers repeat their request at each start.
// It also refuses the update of a consumer whose name the sender may not use.
func (c *consumerCreation) checkDestinations() *apierr.Error {
	asked, has := &c.req.Config, &api.ConsumerConfig{}
	c.st.View(func(m *groupstate.Machine) {
		name := asked.Name
		if asked.Direct && asked.Sourcing && m.Stream().Config().Retention != api.LimitsRetention {
			name = consumer.KeptName(name)
		}
		if x := m.Consumer(name); x != nil {
			*has = *x.Config
		}
	})
	isOthers := c.isForbidden(api.ClientsNameField) || (c.isForbidden(api.NameField) && consumer.IsUsers(has))
	mayOnlyCreate := has.Name != "" && isOthers
	if mayOnlyCreate && c.req.Action == api.ActionCreateOrUpdate {
		c.req.Action = api.ActionCreate // an equal request still succeeds
	}
	switch letters := asked.Metadata[api.DeadLetterField]; {
	case mayOnlyCreate && (c.req.Action == api.ActionUpdate || asked.Sourcing):
		return apierr.WeirForbidden(api.NameField, api.Prefix+"CONSUMER.CREATE."+c.st.Name()+"."+has.Name)
	case c.isForbidden(api.SourcingField):
		return apierr.WeirForbidden(api.SourcingField, api.Prefix+"CONSUMER.DELETE."+c.st.Name()+".*")
	case c.isForbidden(api.DeliverField) && asked.DeliverSubject != has.DeliverSubject:
		return apierr.WeirForbidden(api.DeliverField, asked.DeliverSubject)
	case c.isForbidden(api.DeadLetterField) && letters != has.Metadata[api.DeadLetterField]:
		return apierr.WeirForbidden(api.DeadLetterField, letters)
	}
	return nil
}

// checkReach refuses to make a stream read or write what the sender may not. asked is the
// configuration as it was sent. The stream keeps the settings that it has, as programs repeat their
// request at each start. have is nil if there is no such stream.
func (c *call) checkReach(asked *api.StreamConfig, have *meta.Assignment) (err *apierr.Error) {
	if _, marked := wire.GetHeader(c.Header, api.ForbiddenHeader); !marked {
		return nil
	}
	reaches := asked.Reaches(api.Prefix)
	var kept []api.Reach
	if have != nil && have.Config != nil {
		kept = have.Config.Reaches(api.Prefix)
	}
	wire.VisitHeaders(c.Header, func(key, value []byte) bool {
		n, ok := api.ReachIndex(string(value))
		if string(key) == api.ForbiddenHeader && ok && n < len(reaches) && !slices.ContainsFunc(kept, reaches[n].IsWithin) {
			err = forbiddenReach(reaches[n])
		}
		return err == nil
	})
	return err
}

func forbiddenReach(r api.Reach) *apierr.Error {
	switch subj := r.Subjects[0]; {
	case r.Field == api.SubjectsField && subject.SpansInboxes(subj):
		return apierr.WeirUnread(r.Field, subj+", which has the inboxes of other clients")
	case r.Field == api.SubjectsField, r.Field == api.ListensField:
		return apierr.WeirUnread(r.Field, subj)
	default:
		return apierr.WeirForbidden(r.Field, subj)
	}
}
