//go:build ignore

// The service of ../auth-callout.md. It reads ISSUER_SEED and AUTH_PASSWORD from the environment.
package main

import (
	"errors"
	"log"
	"os"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
)

func main() {
	issuer, err := nkeys.FromSeed([]byte(os.Getenv("ISSUER_SEED")))
	if err != nil {
		log.Fatal(err)
	}
	nc, err := nats.Connect(nats.DefaultURL, nats.UserInfo("auth", os.Getenv("AUTH_PASSWORD")), nats.MaxReconnects(-1))
	if err != nil {
		log.Fatal(err)
	}
	// After a server's restart all clients log in at once, so decide on many at a time.
	busy := make(chan struct{}, 64)
	_, err = nc.QueueSubscribe("$SYS.REQ.USER.AUTH", "auth", func(m *nats.Msg) {
		busy <- struct{}{}
		go func() {
			defer func() { <-busy }()
			answer, err := decide(string(m.Data), issuer)
			if err != nil {
				log.Print(err)
				return
			}
			_ = m.Respond([]byte(answer))
		}()
	})
	if err != nil {
		log.Fatal(err)
	}
	select {}
}

func decide(request string, issuer nkeys.KeyPair) (string, error) {
	client, err := jwt.DecodeAuthorizationRequestClaims(request)
	if err != nil {
		return "", err
	}
	if time.Now().Unix() > client.Expires { // work on it would only delay the next request
		return "", errors.New("skipped a request that the server no longer waits for")
	}
	response := jwt.NewAuthorizationResponseClaims(client.UserNkey)
	response.Audience = client.Server.ID
	if client.ConnectOptions.Password != "sesame" {
		response.Error = "wrong password"
		return response.Encode(issuer)
	}
	user := jwt.NewUserClaims(client.UserNkey)
	user.Name = client.ConnectOptions.Username
	user.Audience = "APP" // the account
	user.Pub.Allow.Add(user.Name + ".>")
	user.Sub.Allow.Add(user.Name+".>", "_INBOX.>")
	response.Jwt, err = user.Encode(issuer)
	if err != nil {
		return "", err
	}
	return response.Encode(issuer)
}
