// Package recent keeps a node's latest log lines in memory for support bundles. It writes no files and does not alter the log. Package node
// wraps its log handler in a Handler, and the admin API reads Lines.
package recent

import (
	"bytes"
	"context"
	"log/slog"
	"sync"
)

// maxBytes limits the total size of the retained lines.
const maxBytes = 1 << 20

// slowRequest is the log message for a request that exceeded slow.request.ms. These lines could evict all others, and package telemetry
// keeps slow requests separately.
const slowRequest = "slow request"

// Handler forwards all records to another handler, and retains their text.
type Handler struct {
	next, text slog.Handler
	lineBuffer *lineBuffer
}

// NewHandler makes a Handler in front of another one.
func NewHandler(next slog.Handler) *Handler {
	k := &lineBuffer{}
	return &Handler{next, slog.NewTextHandler(k, &slog.HandlerOptions{Level: slog.Level(-100)}), k}
}

// Lines returns the last lines, the oldest first, without those about slow requests.
func (h *Handler) Lines() []byte {
	h.lineBuffer.mu.Lock()
	defer h.lineBuffer.mu.Unlock()
	return bytes.Clone(h.lineBuffer.lines)
}

// Enabled implements slog.Handler.
func (h *Handler) Enabled(ctx context.Context, l slog.Level) bool { return h.next.Enabled(ctx, l) }

// Handle implements slog.Handler.
func (h *Handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Message != slowRequest {
		_ = h.text.Handle(ctx, r) // writing to memory cannot fail
	}
	return h.next.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h *Handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &Handler{h.next.WithAttrs(attrs), h.text.WithAttrs(attrs), h.lineBuffer}
}

// WithGroup implements slog.Handler.
func (h *Handler) WithGroup(name string) slog.Handler {
	return &Handler{h.next.WithGroup(name), h.text.WithGroup(name), h.lineBuffer}
}

type lineBuffer struct {
	mu    sync.Mutex
	lines []byte
}

// Write appends one line. If that would exceed maxBytes, it first discards the older half.
func (k *lineBuffer) Write(line []byte) (int, error) {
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
