package modeltest

import (
	"context"
	"fmt"
	"strings"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

// verifyConsistency runs `streambus cluster verify`. It also fails if a background check has ever reported a difference, even one that
// has disappeared since.
func (r *run) verifyConsistency() {
	const check = "replicas hold the same records"
	r.await(check, func() error {
		ctx, cancel := context.WithTimeout(r.t.Context(), *waitTimeout)
		defer cancel()
		var to operations.Target
		to.Bootstrap = r.addrs
		report, err := operations.VerifyReplicas(ctx, to, operations.VerifyReplicasOptions{})
		if difference := r.difference.Load(); difference != nil {
			r.failf(check, "%s", *difference)
		}
		if err == nil {
			return nil
		}
		var table strings.Builder
		if report != nil {
			_ = cli.WriteReplicaReport(&table, report)
		}
		return fmt.Errorf("%v\n%s", err, &table)
	})
}
