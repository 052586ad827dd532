package operations

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/internal/health"
	checklist "github.com/streambus/streambus/internal/health/production"
)

// CheckProduction runs the checklist of docs/production.md, and accepts the findings of the checks in ignore. If the request fails, the report
// has every check as not checked. The error is a UsageError.
func CheckProduction(ctx context.Context, t Target, ignore []string) (report *checklist.Report, ready bool, err error) {
	for _, name := range ignore {
		if !slices.Contains(checklist.Names(), name) {
			return nil, false, Usagef("unknown check %q: use one of %s", name, strings.Join(checklist.Names(), ", "))
		}
	}
	r, err := requestHealth[checklist.Report](ctx, t, health.Request{Production: true}, nil)
	if _, usage := errors.AsType[*UsageError](err); usage {
		return nil, false, err
	}
	reason := "the responding broker runs an older release"
	if err != nil {
		r = &checklist.Report{}
		reason = err.Error()
	}
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		reason = "DESCRIBE and DESCRIBE_CONFIGS permissions on the cluster are required"
	}
	r.SkipMissing(reason)
	r.Finish(ignore)
	return r, r.Ready, nil
}
