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
		return controllerRequestor{client.SeedBrokers()[0]}
	}
	return client
}

type controllerRequestor struct{ *kgo.Broker }

func (c controllerRequestor) RequestSharded(ctx context.Context, req kmsg.Request) []kgo.ResponseShard {
	resp, err := c.Request(ctx, req)
	return []kgo.ResponseShard{{Req: req, Resp: resp, Err: err}}
}
