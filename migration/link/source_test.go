package link

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/testwait"
)

// Before franz-go 1.22.3, a request ignored its context until the first response on a connection.
func TestRequestsToASilentSourceEndWithTheirContext(t *testing.T) {
	for name, request := range map[string]func(context.Context, *kgo.Client) (any, error){
		"any broker": func(ctx context.Context, c *kgo.Client) (any, error) {
			return (&source{client: c}).Request(ctx, kmsg.NewPtrMetadataRequest())
		},
		"coordinator": func(ctx context.Context, c *kgo.Client) (any, error) {
			return (&source{client: c}).Request(ctx, &kmsg.DescribeGroupsRequest{Groups: []string{"readers"}})
		},
		"one broker": func(ctx context.Context, c *kgo.Client) (any, error) {
			return c.Broker(1).Request(ctx, kmsg.NewPtrFetchRequest())
		},
		"cached metadata": func(ctx context.Context, c *kgo.Client) (any, error) {
			return c.RequestCachedMetadata(ctx, kmsg.NewPtrMetadataRequest(), time.Second)
		},
	} {
		testwait.Bubble(t, func(t *testing.T) {
			client, err := kgo.NewClient(kgo.DisableClientMetrics(), kgo.Dialer(func(context.Context, string, string) (net.Conn, error) {
				near, far := net.Pipe()
				go func() { _, _ = io.Copy(io.Discard, far) }()
				return near, nil
			}))
			if err != nil {
				t.Fatal(err)
			}
			defer time.Sleep(time.Minute) // until kgo has closed the connection
			defer client.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			start := time.Now()
			_, err = request(ctx, client)
			if !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != time.Second {
				t.Errorf("%s: %v after %v of simulated time", name, err, time.Since(start))
			}
		})
	}
}
