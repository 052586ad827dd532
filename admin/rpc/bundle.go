package rpc

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect/v2"

	"github.com/streambus/streambus/admin/api"
	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
)

type bundleService struct{ s *Server }

const (
	maxProfileSeconds = 30               // seconds
	bundleTimeout     = 20 * time.Second // for a node's response, in addition to the profile's duration
)

// CollectBundle implements v1.BundleServiceHandler. It requires the same permission as profiles. Its metadata requests are authorized as
// usual.
func (b bundleService) CollectBundle(ctx context.Context, req *v1.CollectBundleRequest) (*v1.CollectBundleResponse, error) {
	if req.ProfileSeconds < 0 || req.ProfileSeconds > maxProfileSeconds {
		return nil, invalid("profileSeconds %d is not between 0 and %d", req.ProfileSeconds, maxProfileSeconds)
	}
	if isNode(ctx) {
		return &v1.CollectBundleResponse{Files: b.localFiles(ctx, req)}, nil
	}
	if err := authorizeOnCluster(ctx, "ALTER", "the bundle"); err != nil {
		return nil, err
	}
	var resp v1.CollectBundleResponse
	var failed []error
	var reading sync.WaitGroup
	reading.Go(func() { resp.Files, failed = clusterFiles(ctx) })
	own := func() (*v1.CollectBundleResponse, error) {
		return &v1.CollectBundleResponse{Files: b.localFiles(ctx, req)}, nil
	}
	responses, errs := queryNodes(ctx, b.s, bundleTimeout+time.Duration(req.ProfileSeconds)*time.Second, own, func(ctx context.Context, c *connect.Client) (*v1.CollectBundleResponse, error) {
		return v1.NewBundleServiceClient(c).CollectBundle(ctx, req)
	})
	reading.Wait()
	for _, a := range responses {
		for _, f := range a.response.Files {
			resp.Files = append(resp.Files, &v1.BundleFile{Name: fmt.Sprintf("node-%d/%s", a.node, f.Name), Content: f.Content})
		}
	}
	slices.SortFunc(resp.Files, func(a, b *v1.BundleFile) int { return cmp.Compare(a.Name, b.Name) })
	resp.Errors = errorsOf(errors.Join(append(errs, failed...)...))
	return &resp, nil
}

// localFiles returns the bundle files with this node's local data.
func (b bundleService) localFiles(ctx context.Context, req *v1.CollectBundleRequest) []*v1.BundleFile {
	var files []*v1.BundleFile
	for name, content := range b.s.o.Diagnose(ctx, time.Duration(req.ProfileSeconds)*time.Second) {
		if !strings.HasSuffix(name, ".pprof") {
			content = redactText(content)
		}
		files = append(files, &v1.BundleFile{Name: name, Content: content})
	}
	slow := &v1.ListSlowRequestsResponse{Requests: b.s.o.SlowRequests()}
	files = append(files, &v1.BundleFile{Name: "slow-requests.json", Content: api.AppendJSON(nil, slow)})
	files = append(files, &v1.BundleFile{Name: "metrics.txt", Content: redactText(b.s.o.Metrics())})
	query := &v1.ReadHistoryRequest{StepSeconds: 60, Topics: []string{wildcard}, Groups: []string{wildcard}}
	for _, m := range historyMetrics {
		query.Metrics = append(query.Metrics, m.name)
	}
	now := time.Now().Truncate(time.Minute)
	query.From, query.To = strconv.FormatInt(now.Add(-historyRetention).UnixMilli(), 10), strconv.FormatInt(now.UnixMilli(), 10)
	for name, topics := range map[string][]string{"history.json": nil, "history-topics.json": {wildcard}} {
		query.Topics, query.Groups = topics, topics
		if h, err := telemetryService(b).localHistory(query); err == nil {
			files = append(files, &v1.BundleFile{Name: name, Content: api.AppendJSON(nil, h)})
		}
	}
	return files
}

// clusterFiles returns the CLI's descriptions of the whole cluster, limited by the caller's permissions.
func clusterFiles(ctx context.Context) (files []*v1.BundleFile, errs []error) {
	t := target(ctx)
	configs := func(kind string) func() (any, error) {
		return func() (any, error) {
			return operations.DescribeConfigs(ctx, t, operations.DescribeConfigsOptions{Kind: kind})
		}
	}
	for _, c := range []struct {
		name string
		read func() (any, error)
	}{
		{"cluster", func() (any, error) {
			return operations.DescribeCluster(ctx, t, operations.DescribeClusterOptions{Partitions: true})
		}},
		{"features", func() (any, error) { return operations.DescribeFeatures(ctx, t) }},
		{"topics", func() (any, error) {
			return operations.ListTopics(ctx, t, operations.ListTopicsOptions{Internal: true})
		}},
		{"groups", func() (any, error) { return operations.ListGroups(ctx, t, operations.ListGroupsOptions{}) }},
		{"transactions", func() (any, error) {
			return operations.ListTransactions(ctx, t, operations.ListTransactionsOptions{})
		}},
		{"configs-brokers", configs("broker")}, {"configs-topics", configs("topic")}, {"configs-groups", configs("group")},
	} {
		found, err := c.read()
		if err != nil {
			errs = append(errs, kindOf(err).With("%s: %s", c.name, textOf(err)))
			continue
		}
		var text bytes.Buffer
		if err := operations.WriteJSON(&text, found, "  "); err != nil {
			errs = append(errs, err)
			continue
		}
		files = append(files, &v1.BundleFile{Name: c.name + ".json", Content: redactJSON(text.Bytes())})
	}
	return files, errs
}
