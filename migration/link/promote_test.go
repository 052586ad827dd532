package link_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/testing/testwait"
)

// promotionPrints returns an error unless the promotion prints each text, ignoring column widths.
func (c *cluster) promotionPrints(r operations.LinkRequest, texts ...string) (*operations.LinkAnswer, error) {
	r.Op = "promote"
	resp, err := c.command(r)
	if err != nil {
		return nil, err
	}
	var out strings.Builder
	err = cli.WriteLinkResponse(&out, resp)
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), text) {
			err = errors.Join(err, fmt.Errorf("no %q in %s", text, &out))
		}
	}
	return resp, err
}

func TestPromotionReportsGroupLag(t *testing.T) {
	t.Parallel()
	for name, link := range map[string]func(mirror, source *cluster){
		"one-way": func(mirror, source *cluster) { mirror.linkTo(source, operations.LinkSettings{}) },
		"paired":  (*cluster).pairWith,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source := startSource(t)
			mirror := startCluster(t, 1)
			source.produce(source.local, "a=1 b=2 c=3")
			source.commit("behind", 1)
			source.commit("current", 3)
			link(mirror, source)
			want := []string{"exactly-once processing ends", "twice", "behind 1 2 ", "current 1 0 "}
			testwait.NoError(t, func() error {
				resp, err := mirror.promotionPrints(operations.LinkRequest{DryRun: true, Force: true}, want...)
				if err == nil && (resp.Groups[0].SecondsBehind <= 0 || resp.Groups[1].SecondsBehind <= 0) {
					return fmt.Errorf("an age is unknown: %+v", resp.Groups)
				}
				return err
			})

			// A restarted broker has the offsets, but does not know when they were copied.
			mirror.whileDown(func() { must(t, source.Node(1).Stop(source.context())) })
			want = append(want, "behind 1 2 unknown", "current 1 0 unknown")
			testwait.NoError(t, func() error {
				_, err := mirror.promotionPrints(operations.LinkRequest{DryRun: true}, want...)
				return err
			})
			_, err := mirror.promotionPrints(operations.LinkRequest{}, want...)
			must(t, err)
			mirror.awaitOffset("behind", 1)
		})
	}
}
