package modeltest

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"

	"github.com/streambus/streambus/cli"
)

// verifyConsistency runs `streambus cluster verify`. It also fails if a background check has ever reported a difference, even one that
// has disappeared since.
func (r *run) verifyConsistency() {
	const check = "replicas hold the same records"
	r.await(check, func() error {
		ctx, cancel := context.WithTimeout(r.t.Context(), *waitTimeout)
		defer cancel()
		var to cli.Target
		to.Bootstrap = r.addrs
		report, err := cli.VerifyReplicas(ctx, to, cli.VerifyReplicasOptions{})
		if difference := r.difference.Load(); difference != nil {
			r.failf(check, "%s", *difference)
		}
		if err == nil {
			return nil
		}
		var table strings.Builder
		if report != nil {
			_ = report.WriteTable(&table)
		}
		return fmt.Errorf("%v\n%s", err, &table)
	})
}

// differenceWatcher stores the first difference that a node logs.
type differenceWatcher struct {
	slog.Handler
	first *atomic.Pointer[string]
}

func (w differenceWatcher) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelError || w.Handler.Enabled(ctx, level)
}

func (w differenceWatcher) WithAttrs(attrs []slog.Attr) slog.Handler {
	return differenceWatcher{w.Handler.WithAttrs(attrs), w.first}
}

func (w differenceWatcher) Handle(ctx context.Context, record slog.Record) error {
	if record.Message == "replicas differ" {
		text := record.Message
		record.Attrs(func(a slog.Attr) bool {
			text += " " + a.String()
			return true
		})
		w.first.CompareAndSwap(nil, &text)
	}
	return w.Handler.Handle(ctx, record)
}
