package operations

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DeleteTopicsOptions names what to delete.
type DeleteTopicsOptions struct {
	Names    []string
	IfExists bool // a topic that does not exist is not an error
}

// DeletedTopics are the names of the deleted topics, in the order of the request.
type DeletedTopics struct {
	Deleted []string `json:"deleted"`
	Missing []string `json:"missing,omitempty"` // only with IfExists
}

// DeleteTopics deletes topics by name (DeleteTopics, key 20). If some fail, it returns the others and an error that joins the
// reasons.
func DeleteTopics(ctx context.Context, t Target, o DeleteTopicsOptions) (*DeletedTopics, error) {
	client, done, err := t.open(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = int32(t.timeout().Milliseconds())
	req.TopicNames = o.Names
	for _, name := range o.Names {
		topic := kmsg.NewDeleteTopicsRequestTopic()
		topic.Topic = kmsg.StringPtr(name)
		req.Topics = append(req.Topics, topic)
	}
	resp, err := req.RequestWith(ctx, t.requestor(client))
	if err != nil {
		return nil, fmt.Errorf("delete topics: %w", err)
	}
	return deletedTopics(o, resp)
}

func deletedTopics(o DeleteTopicsOptions, resp *kmsg.DeleteTopicsResponse) (*DeletedTopics, error) {
	d := &DeletedTopics{Deleted: []string{}}
	results := map[string]error{}
	for i := range resp.Topics {
		r := &resp.Topics[i]
		if r.Topic != nil {
			results[*r.Topic] = kafkaError(r.ErrorCode, r.ErrorMessage)
		}
	}
	var errs []error
	for _, name := range o.Names {
		err, found := results[name]
		switch {
		case !found:
			errs = append(errs, fmt.Errorf("delete topic %s: missing from the broker's response", name))
		case err == nil:
			d.Deleted = append(d.Deleted, name)
		case o.IfExists && errors.Is(err, kerr.UnknownTopicOrPartition):
			d.Missing = append(d.Missing, name)
		default:
			errs = append(errs, fmt.Errorf("delete topic %s: %w", name, err))
		}
	}
	return d, errors.Join(errs...)
}
