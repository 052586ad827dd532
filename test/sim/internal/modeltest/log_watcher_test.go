package modeltest

import (
	"context"
	"log/slog"
	"strings"
)

// logWatcher records the events that the model learns of only from the nodes' logs.
type logWatcher struct {
	slog.Handler
	env *environment
}

func (w logWatcher) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn || w.Handler.Enabled(ctx, level)
}

func (w logWatcher) WithAttrs(attrs []slog.Attr) slog.Handler {
	return logWatcher{w.Handler.WithAttrs(attrs), w.env}
}

func (w logWatcher) Handle(ctx context.Context, record slog.Record) error {
	switch {
	case record.Message == "replicas differ":
		w.env.difference.CompareAndSwap(nil, new(logText(record)))
	case record.Message == "partition leader changed" && strings.Contains(logText(record), "reason=unclean election"):
		w.env.uncleanElection.Store(true)
	}
	return w.Handler.Handle(ctx, record)
}

func logText(record slog.Record) string {
	text := record.Message
	for a := range record.Attrs {
		text += " " + a.String()
	}
	return text
}
