package embedded

import (
	"context"
	"log/slog"
	"sync/atomic"
)

// mutingHandler drops records once muted is set, so that a killed node does not report its own broken connections.
type mutingHandler struct {
	slog.Handler
	muted *atomic.Bool
}

func (h mutingHandler) Handle(ctx context.Context, r slog.Record) error {
	if h.muted.Load() {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

func (h mutingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return mutingHandler{h.Handler.WithAttrs(attrs), h.muted}
}

func (h mutingHandler) WithGroup(name string) slog.Handler {
	return mutingHandler{h.Handler.WithGroup(name), h.muted}
}
