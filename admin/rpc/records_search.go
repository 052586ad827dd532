package rpc

import (
	"cmp"
	"context"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/internal/recordsearch"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/admin/recordfilter"
	"github.com/streambus/streambus/internal/text/timetext"
)

// Search implements v1.SearchServiceHandler.
func (s recordService) Search(ctx context.Context, req *v1.SearchRequest, stream v1.SearchServiceSearchServerStream) error {
	filter, err := recordfilter.Parse(req.Filter)
	if err != nil {
		return invalid("%v", err)
	}
	if _, err := selected(req.Topic, req.Partitions); err != nil {
		return err
	}
	topic := recordsearch.Topic{Source: searchSource{s, req, filter}}
	topic.Checksum, _, err = identifyTopic(ctx, req.Topic)
	if err != nil {
		return err
	}
	if req.Order != "oldest" { // that order looks up no timestamps
		topic.Delay = operations.DeliveryDelay(ctx, target(ctx), req.Topic)
	}
	return recordsearch.Run(ctx, req, topic, func(m *v1.SearchResponse) error {
		if err := stream.Send(m); err != nil || m.Progress == nil {
			return err
		}
		return flush(ctx)
	})
}

// searchSource reads each window of a search with the code of Read, and so with its authorization and its limits on memory.
type searchSource struct {
	service recordService
	request *v1.SearchRequest
	filter  recordfilter.Filter
}

// Resolve implements recordsearch.Source.
func (searchSource) Resolve(ctx context.Context, req *v1.ReadRequest) (recordsearch.Ranges, *timetext.Range, error) {
	var r readStream
	o := operations.NewReadOptions(req.Topic)
	o.Partitions = req.Partitions
	o.UntilEnd = !req.Follow
	o.ReadCommitted = req.ReadCommitted
	if err := r.setRange(req, &o); err != nil {
		return nil, nil, err
	}
	ranges, times, err := operations.ResolveRanges(ctx, target(ctx), o)
	return ranges, cmp.Or(times, r.times), err
}

// Scan implements recordsearch.Source.
func (s searchSource) Scan(ctx context.Context, offsets recordsearch.Ranges, times *timetext.Range, send func(*v1.ReadResponse) error) error {
	r := s.service.newReadStream(ctx, s.filter, singleRecords{send})
	r.times = times
	o := operations.NewReadOptions(s.request.Topic)
	o.Ranges = offsets
	o.UntilEnd = true
	o.ReadCommitted = s.request.ReadCommitted
	return r.run(&v1.ReadRequest{Topic: o.Topic, ReadCommitted: o.ReadCommitted}, o)
}
