package cli

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// requestor sends the requests that both brokers and controllers serve.
type requestor interface {
	kmsg.Requestor
	RequestSharded(context.Context, kmsg.Request) []kgo.ResponseShard
}

// requestor returns the client itself or, with Controllers, its first controller: kgo can't route a request without Metadata.
func (t Target) requestor(client *kgo.Client) requestor {
	if t.Controllers {
		return seedRequestor{client.SeedBrokers()[0]}
	}
	return client
}

// aclRequestor is requestor for ACLs. A broker confirms a change once it has applied it itself, so the admin API's client sends all
// requests to its only seed. Otherwise the list after a change could come from a broker that lags.
func (t Target) aclRequestor(client *kgo.Client) requestor {
	if seeds := client.SeedBrokers(); t.Client != nil && len(seeds) == 1 {
		return seedRequestor{seeds[0]}
	}
	return t.requestor(client)
}

type seedRequestor struct{ *kgo.Broker }

func (c seedRequestor) RequestSharded(ctx context.Context, req kmsg.Request) []kgo.ResponseShard {
	resp, err := c.Request(ctx, req)
	return []kgo.ResponseShard{{Req: req, Resp: resp, Err: err}}
}
