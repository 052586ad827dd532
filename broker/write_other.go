//go:build !linux

package broker

import (
	"errors"
	"syscall"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

func (c *conn) socketDrained() bool { return false }

func (c *conn) cork(bool) {}

func (c *conn) sendsFile(env.Span, bool) bool { return false }

func (c *conn) sendfile(env.Span) error { return errors.ErrUnsupported }

func unreadInSocket(syscall.RawConn) int { return 0 }

func (w *responseWriter) writeVectored(_ *request, chunks []kafkaproto.Chunk) ([]kafkaproto.Chunk, error) {
	return chunks, nil
}

func sendBufferSize(syscall.RawConn) int { return 0 }
