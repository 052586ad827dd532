package rpc

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect/v2"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
)

// historyMetric is a metric whose history nodes record (admin/telemetry/record.go).
type historyMetric struct {
	name           string
	topics, groups bool // also recorded per topic or per group
	mergeByMax     bool // the cluster's value is the maximum over the nodes, not the sum
}

var historyMetrics = []historyMetric{
	{name: "bytes.in", topics: true}, {name: "bytes.out", topics: true}, {name: "records.in", topics: true}, {name: "size", topics: true}, {name: "end", topics: true},
	{name: "lag.records", groups: true, mergeByMax: true}, {name: "lag.seconds", groups: true, mergeByMax: true}, {name: "produce.seconds", mergeByMax: true},
}

const (
	minStep          = 5 * time.Second
	fineHistory      = time.Hour // for which there are steps of less than a minute
	historyRetention = 24 * time.Hour
	// maxValues limits a response to about 4 MB.
	maxValues = 1_000_000
	// wildcard selects all topics or groups. It counts as wildcardWeight series against maxValues.
	wildcard       = "*"
	wildcardWeight = 500
)

// ReadHistory implements v1.TelemetryServiceHandler.
func (t telemetryService) ReadHistory(ctx context.Context, req *v1.ReadHistoryRequest) (*v1.ReadHistoryResponse, error) {
	if isNode(ctx) {
		return t.localHistory(req)
	}
	metrics, err := metricsOf(req)
	if err != nil {
		return nil, err
	}
	w, err := windowOf(req, time.Now())
	if err != nil {
		return nil, err
	}
	if series := max(countNames(req.Topics)+countNames(req.Groups), 1); series*len(metrics)*w.points > maxValues {
		return nil, invalid("%d points for each of %d series exceed the limit of %d values: increase stepSeconds or narrow the query", w.points, series*len(metrics), maxValues)
	}
	may, errs := authorizeHistory(ctx, req)
	if may == nil {
		return nil, errors.Join(errs...)
	}
	query := &v1.ReadHistoryRequest{
		Metrics: metrics, Topics: req.Topics, Groups: req.Groups, StepSeconds: int32(w.step / time.Second),
		From: strconv.FormatInt(w.from.UnixMilli(), 10), To: strconv.FormatInt(w.end().UnixMilli(), 10),
	}
	responses, nodeErrs := queryNodes(ctx, t.s, nodeTimeout, func() (*v1.ReadHistoryResponse, error) { return t.localHistory(query) },
		func(ctx context.Context, c *connect.Client) (*v1.ReadHistoryResponse, error) {
			return v1.NewTelemetryServiceClient(c).ReadHistory(ctx, query)
		})
	if len(responses) == 0 {
		return nil, errors.Join(nodeErrs...)
	}
	sum := summedSeries{}
	for _, a := range responses {
		for _, s := range a.response.Series {
			if s.Topic != nil && !may.topics[*s.Topic] || s.Group != nil && !may.groups[*s.Group] {
				continue
			}
			sum.add(s, nil)
			if req.ByNode && s.Topic == nil && s.Group == nil {
				sum.add(s, &a.node)
			}
		}
	}
	return &v1.ReadHistoryResponse{
		Begin: timestamppb.New(w.from), StepSeconds: query.StepSeconds, Series: sum.sorted(), Errors: errorsOf(errors.Join(append(errs, nodeErrs...)...)),
	}, nil
}

// metricsOf returns the metrics that a request selects.
func metricsOf(req *v1.ReadHistoryRequest) (names []string, err error) {
	var known []string
	for _, m := range historyMetrics {
		known = append(known, m.name)
		if len(req.Metrics) == 0 || slices.Contains(req.Metrics, m.name) {
			names = append(names, m.name)
		}
	}
	for _, name := range req.Metrics {
		if !slices.Contains(known, name) {
			return nil, invalid("metrics: unknown metric %.40q (allowed: %s)", name, strings.Join(known, ", "))
		}
	}
	return names, nil
}

func countNames(names []string) int {
	if slices.Contains(names, wildcard) {
		return wildcardWeight + len(names) - 1
	}
	return len(names)
}

// window is a time range of completed steps. It excludes the current step, which only some nodes may have sampled.
type window struct {
	from   time.Time
	step   time.Duration
	points int
}

func (w *window) end() time.Time { return w.from.Add(w.step * time.Duration(w.points)) }

func windowOf(req *v1.ReadHistoryRequest, now time.Time) (w window, err error) {
	from, err := operations.ParseTime(cmp.Or(req.From, fineHistory.String()), now.UTC())
	if err != nil {
		return w, invalid("from: %w", err)
	}
	to, err := operations.ParseTime(cmp.Or(req.To, "0s"), now.UTC())
	if err != nil {
		return w, invalid("to: %w", err)
	}
	if req.StepSeconds < 0 || time.Duration(req.StepSeconds)*time.Second > historyRetention {
		return w, invalid("stepSeconds %d is not between 5 and 86400", req.StepSeconds)
	}
	w.step = max(time.Duration(req.StepSeconds)*time.Second, minStep)
	unit := minStep
	if now.Sub(from) > fineHistory+time.Second || w.step > time.Minute {
		unit = time.Minute
	}
	w.step = (w.step + unit - 1) / unit * unit
	if over := now.Truncate(minStep); to.After(over) {
		to = over
	}
	if oldest := now.Add(-historyRetention); from.Before(oldest) {
		from = oldest
	}
	w.from = time.Unix(0, from.UnixNano()/int64(w.step)*int64(w.step)) // aligned with the nodes' steps
	if w.points = int(to.Sub(w.from) / w.step); w.points < 1 {
		return w, invalid("the range between from and to is shorter than one step of %s", w.step)
	}
	return w, nil
}

// allowed holds the topics and groups whose metrics a user may read.
type allowed struct{ topics, groups map[string]bool }

// authorizeHistory returns the topics and groups that the user may read, and an error for each requested one that is denied. The result is
// nil if all are denied. Cluster-wide metrics require DESCRIBE on the cluster.
func authorizeHistory(ctx context.Context, req *v1.ReadHistoryRequest) (*allowed, []error) {
	if len(req.Topics)+len(req.Groups) == 0 {
		if err := authorizeOnCluster(ctx, "DESCRIBE", "cluster-wide metrics"); err != nil {
			return nil, []error{err}
		}
		return &allowed{}, nil
	}
	var a allowed
	var errs, failed []error
	if len(req.Topics) > 0 {
		var err error
		if a.topics, failed, err = visibleTopics(ctx, req.Topics); err != nil {
			return nil, []error{err}
		}
		errs = append(errs, failed...)
	}
	if len(req.Groups) > 0 {
		found, err := operations.ListGroups(ctx, target(ctx), operations.ListGroupsOptions{})
		if len(found) == 0 && err != nil {
			return nil, []error{err}
		}
		a.groups = map[string]bool{}
		for _, g := range found {
			a.groups[g.Group] = true
		}
		for _, name := range req.Groups {
			if name != wildcard && !a.groups[name] {
				errs = append(errs, kafkaproto.ErrGroupIDNotFound.With("group %s: not found or not authorized", name))
			}
		}
	}
	if len(errs) == len(req.Topics)+len(req.Groups) {
		return nil, errs
	}
	return &a, errs
}

// visibleTopics returns which of some topics a user may DESCRIBE, with an error for each other one.
func visibleTopics(ctx context.Context, names []string) (visible map[string]bool, errs []error, err error) {
	req := kmsg.NewPtrMetadataRequest()
	if !slices.Contains(names, wildcard) {
		for _, name := range names {
			t := kmsg.NewMetadataRequestTopic()
			t.Topic = kmsg.StringPtr(name)
			req.Topics = append(req.Topics, t)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, target(ctx).Client)
	if err != nil {
		return nil, nil, err
	}
	visible = map[string]bool{}
	for _, t := range resp.Topics {
		if t.Topic == nil {
			continue
		}
		if t.ErrorCode == 0 || t.ErrorCode == kafkaproto.ErrLeaderNotAvailable.Num {
			visible[*t.Topic] = true
		} else {
			errs = append(errs, kafkaproto.ErrorForCode(t.ErrorCode).With("topic %s", *t.Topic))
		}
	}
	return visible, errs, nil
}

// localHistory returns this node's samples. The request must be normalized, as by ReadHistory on this or another node.
func (t telemetryService) localHistory(req *v1.ReadHistoryRequest) (*v1.ReadHistoryResponse, error) {
	from, err1 := strconv.ParseInt(req.From, 10, 64)
	to, err2 := strconv.ParseInt(req.To, 10, 64)
	step := time.Duration(req.StepSeconds) * time.Second
	if err1 != nil || err2 != nil || step < minStep || to < from || time.Duration(to-from)*time.Millisecond/step > maxValues {
		return nil, invalid("invalid inter-node request")
	}
	points := int(time.Duration(to-from) * time.Millisecond / step)
	resp := &v1.ReadHistoryResponse{}
	add := func(metric, of string, s *v1.Series) {
		if s.Values = t.s.o.History(metric, of, time.UnixMilli(from), step, points); s.Values != nil {
			s.Metric = metric
			resp.Series = append(resp.Series, s)
		}
	}
	for _, m := range historyMetrics {
		if !slices.Contains(req.Metrics, m.name) {
			continue
		}
		if len(req.Topics)+len(req.Groups) == 0 {
			add(m.name, "", &v1.Series{})
		}
		if m.topics {
			for _, name := range t.expandWildcard(m.name, req.Topics) {
				add(m.name, name, &v1.Series{Topic: &name})
			}
		}
		if m.groups {
			for _, name := range t.expandWildcard(m.name, req.Groups) {
				add(m.name, name, &v1.Series{Group: &name})
			}
		}
	}
	return resp, nil
}

// expandWildcard replaces * with the names for which this node has samples.
func (t telemetryService) expandWildcard(metric string, names []string) []string {
	if slices.Contains(names, wildcard) {
		names = t.s.o.HistoryNames(metric)
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "" })
}

type seriesKey struct {
	metric       int // in historyMetrics
	topic, group string
	node         int32
}

// summedSeries aggregates the series of all nodes.
type summedSeries map[seriesKey]*v1.Series

// add adds a series of a node to that of the cluster, or keeps it as the node's own.
func (sum summedSeries) add(s *v1.Series, node *int32) {
	key := seriesKey{metric: slices.IndexFunc(historyMetrics, func(m historyMetric) bool { return m.name == s.Metric }), topic: s.GetTopic(), group: s.GetGroup(), node: -1}
	if key.metric < 0 {
		return // a metric of a newer release
	}
	if node != nil {
		key.node = *node
	}
	to := sum[key]
	if to == nil {
		sum[key] = &v1.Series{Metric: s.Metric, Topic: s.Topic, Group: s.Group, Node: node, Values: slices.Clone(s.Values)}
		return
	}
	for i, v := range s.Values[:min(len(s.Values), len(to.Values))] {
		before := to.Values[i]
		switch {
		case math.IsNaN(float64(v)):
		case math.IsNaN(float64(before)):
			to.Values[i] = v
		case historyMetrics[key.metric].mergeByMax:
			to.Values[i] = max(before, v)
		default:
			to.Values[i] = before + v
		}
	}
}

func (sum summedSeries) sorted() (list []*v1.Series) {
	for _, key := range slices.SortedFunc(maps.Keys(sum), func(a, b seriesKey) int {
		return cmp.Or(cmp.Compare(a.metric, b.metric), cmp.Compare(a.topic, b.topic), cmp.Compare(a.group, b.group), cmp.Compare(a.node, b.node))
	}) {
		list = append(list, sum[key])
	}
	return list
}
