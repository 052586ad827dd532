// Package recent keeps a node's latest log lines in memory for support bundles. It writes no files and does not alter the log. Package node
// wraps its log handler in a Handler, and the admin API reads Lines.
package recent

import (
	"bytes"
	"context"
	"log/slog"
	"sync"
)

// maxBytes limits the lines together.
const maxBytes = 1 << 20

// slowRequest is what the log calls a request that took longer than slow.request.ms. There may be so many that nothing else would stay, and package
// telemetry remembers them anyway.
const slowRequest = "slow request"

// Handler passes all on to another handler, and keeps the text.
type Handler struct {
	next, text slog.Handler
	kept       *kept
}

// NewHandler makes a Handler in front of another one.
func NewHandler(next slog.Handler) *Handler {
	k := &kept{}
	return &Handler{next, slog.NewTextHandler(k, &slog.HandlerOptions{Level: slog.Level(-100)}), k}
}

// Lines returns the last lines, the oldest first, without those about slow requests.
func (h *Handler) Lines() []byte {
	h.kept.mu.Lock()
	defer h.kept.mu.Unlock()
	return bytes.Clone(h.kept.lines)
}

// Enabled implements slog.Handler.
func (h *Handler) Enabled(ctx context.Context, l slog.Level) bool { return h.next.Enabled(ctx, l) }

// Handle implements slog.Handler.
func (h *Handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Message != slowRequest {
		_ = h.text.Handle(ctx, r) // memory takes all
	}
	return h.next.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h *Handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &Handler{h.next.WithAttrs(attrs), h.text.WithAttrs(attrs), h.kept}
}

// WithGroup implements slog.Handler.
func (h *Handler) WithGroup(name string) slog.Handler {
	return &Handler{h.next.WithGroup(name), h.text.WithGroup(name), h.kept}
}

type kept struct {
	mu    sync.Mutex
	lines []byte
}

// Write takes one line. When there are more bytes than allowed, the older half goes.
func (k *kept) Write(line []byte) (int, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.lines)+len(line) > maxBytes {
		rest := k.lines[len(k.lines)/2:]
		rest = rest[bytes.IndexByte(rest, '\n')+1:]
		k.lines = append(k.lines[:0], rest...)
	}
	k.lines = append(k.lines, line[:min(len(line), maxBytes/2)]...)
	return len(line), nil
}
