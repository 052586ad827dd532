package rpc

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect/v2"

	"github.com/streambus/streambus/admin/api"
	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/cli"
)

type bundleService struct{ s *Server }

const (
	longestProfile = 30               // seconds
	bundleTime     = 20 * time.Second // for which a node is waited for beside its profile
)

// CollectBundle implements v1.BundleServiceHandler. It needs the right that profiles need, and the requests for metadata those that they always need.
func (b bundleService) CollectBundle(ctx context.Context, req *v1.CollectBundleRequest) (*v1.CollectBundleResponse, error) {
	if req.ProfileSeconds < 0 || req.ProfileSeconds > longestProfile {
		return nil, invalid("profileSeconds %d is not between 0 and %d", req.ProfileSeconds, longestProfile)
	}
	if isNode(ctx) {
		return &v1.CollectBundleResponse{Files: b.ownFiles(ctx, req)}, nil
	}
	if err := mayOnCluster(ctx, "ALTER", "the bundle"); err != nil {
		return nil, err
	}
	var resp v1.CollectBundleResponse
	var failed []error
	var reading sync.WaitGroup
	reading.Go(func() { resp.Files, failed = clusterFiles(ctx) })
	own := func() (*v1.CollectBundleResponse, error) {
		return &v1.CollectBundleResponse{Files: b.ownFiles(ctx, req)}, nil
	}
	answers, errs := askNodes(ctx, b.s, bundleTime+time.Duration(req.ProfileSeconds)*time.Second, own, func(ctx context.Context, c *connect.Client) (*v1.CollectBundleResponse, error) {
		return v1.NewBundleServiceClient(c).CollectBundle(ctx, req)
	})
	reading.Wait()
	for _, a := range answers {
		for _, f := range a.answer.Files {
			resp.Files = append(resp.Files, &v1.BundleFile{Name: fmt.Sprintf("node-%d/%s", a.node, f.Name), Content: f.Content})
		}
	}
	slices.SortFunc(resp.Files, func(a, b *v1.BundleFile) int { return cmp.Compare(a.Name, b.Name) })
	resp.Errors = errorsOf(errors.Join(append(errs, failed...)...))
	return &resp, nil
}

// ownFiles are what only this node knows.
func (b bundleService) ownFiles(ctx context.Context, req *v1.CollectBundleRequest) []*v1.BundleFile {
	var files []*v1.BundleFile
	for name, content := range b.s.o.Diagnose(ctx, time.Duration(req.ProfileSeconds)*time.Second) {
		if !strings.HasSuffix(name, ".pprof") {
			content = withoutSecrets(content)
		}
		files = append(files, &v1.BundleFile{Name: name, Content: content})
	}
	slow := &v1.ListSlowRequestsResponse{Requests: b.s.o.SlowRequests()}
	files = append(files, &v1.BundleFile{Name: "slow-requests.json", Content: api.AppendJSON(nil, slow)})
	files = append(files, &v1.BundleFile{Name: "metrics.txt", Content: withoutSecrets(b.s.o.Metrics())})
	asked := &v1.ReadHistoryRequest{StepSeconds: 60, Topics: []string{everything}, Groups: []string{everything}}
	for _, m := range historyMetrics {
		asked.Metrics = append(asked.Metrics, m.name)
	}
	now := time.Now().Truncate(time.Minute)
	asked.From, asked.To = strconv.FormatInt(now.Add(-allHistory).UnixMilli(), 10), strconv.FormatInt(now.UnixMilli(), 10)
	for name, topics := range map[string][]string{"history.json": nil, "history-topics.json": {everything}} {
		asked.Topics, asked.Groups = topics, topics
		if h, err := telemetryService(b).ownHistory(asked); err == nil {
			files = append(files, &v1.BundleFile{Name: name, Content: api.AppendJSON(nil, h)})
		}
	}
	return files
}

// clusterFiles are what the commands print of the whole cluster, as its user sees it.
func clusterFiles(ctx context.Context) (files []*v1.BundleFile, errs []error) {
	t := target(ctx)
	configs := func(kind string) func() (cli.Printable, error) {
		return func() (cli.Printable, error) {
			return cli.DescribeConfigs(ctx, t, cli.DescribeConfigsOptions{Kind: kind})
		}
	}
	for _, c := range []struct {
		name string
		read func() (cli.Printable, error)
	}{
		{"cluster", func() (cli.Printable, error) {
			return cli.DescribeCluster(ctx, t, cli.DescribeClusterOptions{Partitions: true})
		}},
		{"features", func() (cli.Printable, error) { return cli.DescribeFeatures(ctx, t) }},
		{"topics", func() (cli.Printable, error) {
			return cli.ListTopics(ctx, t, cli.ListTopicsOptions{Internal: true})
		}},
		{"groups", func() (cli.Printable, error) { return cli.ListGroups(ctx, t, cli.ListGroupsOptions{}) }},
		{"transactions", func() (cli.Printable, error) {
			return cli.ListTransactions(ctx, t, cli.ListTransactionsOptions{})
		}},
		{"configs-brokers", configs("broker")}, {"configs-topics", configs("topic")}, {"configs-groups", configs("group")},
	} {
		found, err := c.read()
		if err != nil {
			errs = append(errs, kindOf(err).With("%s: %s", c.name, textOf(err)))
			continue
		}
		var text bytes.Buffer
		if err := cli.Print(&text, cli.JSON, found); err != nil {
			errs = append(errs, err)
			continue
		}
		files = append(files, &v1.BundleFile{Name: c.name + ".json", Content: withoutSecrets(text.Bytes())})
	}
	return files, errs
}

// Nothing that is collected should have secrets: brokers don't tell values of type password. These are for those that users write where nobody
// expects them: in addresses, and in properties that no broker knows, which the log names.
var (
	userOfURL  = regexp.MustCompile(`(://)[^/\s"'@]+@`)
	secretPair = regexp.MustCompile(`(?i)((?:password|passwd|secret|token|credential|api.?key)[\w.-]*\\?["']?\s*[=:]\s*)(\\?"(?:[^"\\]|\\[^"])*\\?"|[^\s,;&"\]})]+)`)
)

func withoutSecrets(text []byte) []byte {
	return secretPair.ReplaceAll(userOfURL.ReplaceAll(text, []byte("${1}[hidden]@")), []byte(`${1}[hidden]`))
}
