package operations

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/clientlist"
	"github.com/streambus/streambus/kafkaproto"
)

// ListClientsOptions selects clients. An empty filter selects all.
type ListClientsOptions struct {
	ID          *string // the client id, which may be empty
	Topic       string  // also limits the byte rates to this topic
	Host        string  // an IP address
	Principal   string  // User:NAME or NAME
	ByHost      bool    // add up the clients of each host
	ByPrincipal bool    // add up the clients of each principal
	Order       string  // rate (the default), requests, connections, errors or id
	Limit       int     // return only the first clients; 0: all
}

// DescribeClients is ListClients for one client id. It returns an error if no client matches.
func DescribeClients(ctx context.Context, t Target, id string, o ListClientsOptions) (*ClientList, error) {
	o.ID = &id
	list, err := ListClients(ctx, t, o)
	switch {
	case list == nil:
		return nil, err
	case len(list.Clients) == 0 && list.OnlyPrincipal != "":
		return nil, errors.Join(err, fmt.Errorf("no matching client of %s has the id %.255q; those of other principals need DESCRIBE on the cluster", list.OnlyPrincipal, id))
	case len(list.Clients) == 0:
		return nil, errors.Join(err, fmt.Errorf("no matching client with the id %.255q has been seen in the last %.0f minutes", id, clientlist.Retention.Minutes()))
	}
	return list, err
}

// ClientList is the result of ListClients and DescribeClients.
type ClientList struct {
	Clients       []clientlist.Client `json:"clients"`
	Truncated     bool                `json:"truncated"`
	OnlyPrincipal string              `json:"onlyPrincipal"` // see clientlist.Response

	ByHost      bool `json:"-"` // the clients are sums
	ByPrincipal bool `json:"-"`
}

// ListClients returns the clients of all brokers. If the list is incomplete, other than by Limit, it also returns an error that joins the
// reasons. Apache Kafka does not support it.
func ListClients(ctx context.Context, t Target, o ListClientsOptions) (*ClientList, error) {
	req := clientlist.Request{ID: o.ID, Topic: o.Topic, Host: o.Host, Principal: o.Principal, ByHost: o.ByHost, ByPrincipal: o.ByPrincipal, Order: o.Order, Limit: o.Limit}
	if err := req.Normalize(); err != nil {
		return nil, &UsageError{err}
	}
	client, done, err := t.open(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	var resp clientlist.Response
	err = requestFromAny(ctx, client, req, &resp)
	if err != nil {
		return nil, fmt.Errorf("list clients: %w", err)
	}
	var errs []error
	for _, gap := range resp.Gaps {
		err := fmt.Errorf("clients of broker %d are missing: %s", gap.Node, gap.Reason)
		if gap.Unavailable {
			err = unavailableError{err}
		}
		errs = append(errs, err)
	}
	if resp.Truncated && len(resp.Clients) != o.Limit {
		errs = append(errs, fmt.Errorf("the list is truncated after %d clients: filter it, or add up the clients by host or principal", len(resp.Clients)))
	}
	list := &ClientList{Clients: resp.Clients, Truncated: resp.Truncated, OnlyPrincipal: resp.OnlyPrincipal, ByHost: o.ByHost, ByPrincipal: o.ByPrincipal}
	return list, errors.Join(errs...)
}

// unavailableError has the code BROKER_NOT_AVAILABLE for the admin API, without that code's text.
type unavailableError struct{ error }

func (unavailableError) Unwrap() error { return kafkaproto.ErrBrokerNotAvailable }

// requestFromAny prefers an only bootstrap broker, which for the admin API is its own node. A broker of kgo's choice might be one that hangs,
// which is when the list is needed most.
func requestFromAny(ctx context.Context, client *kgo.Client, req clientlist.Request, resp *clientlist.Response) error {
	if seeds := client.SeedBrokers(); len(seeds) == 1 {
		err := extension.Clients.Do(ctx, seeds[0], req, resp)
		if code, _ := extension.BrokerError(err); err == nil || code != nil {
			return err
		}
	}
	return extension.Clients.Do(ctx, client, req, resp)
}
