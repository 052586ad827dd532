package operations

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// requestor sends the requests that both brokers and controllers serve.
type requestor interface {
	kmsg.Requestor
	RequestSharded(context.Context, kmsg.Request) []kgo.ResponseShard
}

// requestor returns where to send a change of the cluster's metadata, and the requests that read it back. That is the home broker if
// there is one. With Controllers it is the first controller, because kgo can't route a request without Metadata.
// The configs of a single broker, if they are among the resources, are served only by that broker, so the client routes them.
func (t Target) requestor(client *kgo.Client, resources ...ConfigResource) requestor {
	if t.Controllers {
		return requestFunc(client.SeedBrokers()[0].Request)
	}
	home := t.home(client)
	if home == nil || slices.ContainsFunc(resources, ConfigResource.namesBroker) {
		return client
	}
	return requestFunc(func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		resp, err := home.RetriableRequest(ctx, req)
		if err == nil && lostController(resp) {
			return client.Request(ctx, req)
		}
		return resp, err
	})
}

// lostController reports a NOT_CONTROLLER that kgo retries only if it routes the request itself.
func lostController(resp kmsg.Response) bool {
	code := kerr.NotController.Code
	switch r := resp.(type) {
	case *kmsg.CreateTopicsResponse:
		return len(r.Topics) > 0 && r.Topics[0].ErrorCode == code
	case *kmsg.DeleteTopicsResponse:
		return len(r.Topics) > 0 && r.Topics[0].ErrorCode == code
	case *kmsg.CreatePartitionsResponse:
		return len(r.Topics) > 0 && r.Topics[0].ErrorCode == code
	case *kmsg.AlterUserSCRAMCredentialsResponse:
		return len(r.Results) > 0 && r.Results[0].ErrorCode == code
	}
	return false
}

// home returns the only seed of a shared client, such as the admin API's, or nil. A broker confirms a change once it has applied it
// itself, so it is the only one that is certain to show the change afterwards.
func (t Target) home(client *kgo.Client) *kgo.Broker {
	if seeds := client.SeedBrokers(); t.Client != nil && len(seeds) == 1 {
		return seeds[0]
	}
	return nil
}

// requestFunc sends all requests to one node.
type requestFunc func(context.Context, kmsg.Request) (kmsg.Response, error)

func (f requestFunc) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return f(ctx, req)
}

func (f requestFunc) RequestSharded(ctx context.Context, req kmsg.Request) []kgo.ResponseShard {
	resp, err := f(ctx, req)
	return []kgo.ResponseShard{{Req: req, Resp: resp, Err: err}}
}
