package jobs

import (
	"context"
	"encoding/json"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/router"
)

// agent sends the server's general requests in the name of a client. Its owner must close it.
type agent struct {
	*router.Requester
	source router.Source
}

func (q *Queue) newAgent() (*agent, error) {
	client := &router.ClientInfo{Account: q.account}
	if c := q.request.Client; c != nil {
		client = &router.ClientInfo{Account: q.account, User: c.User, Name: c.Name, Host: c.Host, Kind: c.Kind}
	}
	requester, err := q.Router.NewRequester(q.request.Account, "")
	return &agent{requester, router.RequestingAs(client)}, err
}

func (a *agent) send(ctx context.Context, literal string, body []byte) (*router.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return a.Request(ctx, a.source, &router.Msg{Subject: []byte(literal), Payload: body})
}

// ask sends a request to the API. body may be nil.
func (a *agent) ask(ctx context.Context, request string, body, answer any) error {
	var payload []byte
	if body != nil {
		payload = base.JSON(body)
	}
	reply, err := a.send(ctx, api.Prefix+request, payload)
	if err != nil {
		return err
	}
	var failed api.Response
	if err := json.Unmarshal(reply.Payload, &failed); err != nil || failed.Error != nil {
		return errOr(err, failed.Error)
	}
	return json.Unmarshal(reply.Payload, answer)
}
