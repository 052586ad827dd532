package iceberg

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"time"

	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/system/env"
)

// A connection carries one request and its response, as JSON. Closing it cancels the request.

const (
	maxMessageBytes = 64 << 20
	// livenessInterval is how often a pending call checks that its broker has not been fenced.
	livenessInterval = 500 * time.Millisecond
)

type request struct {
	Task         *task          `json:"task,omitempty"`
	Status       *statusRequest `json:"status,omitempty"`
	EndOffsetsOf string         `json:"endOffsetsOf,omitempty"` // a topic
}

type response struct {
	Error      string                `json:"error,omitempty"`
	Result     taskResult            `json:"result,omitzero"`
	Status     []icebergstatus.Topic `json:"status,omitempty"`
	EndOffsets endOffsets            `json:"endOffsets,omitempty"`
}

func (s *Service) handle(ctx context.Context, req request) (resp response, err error) {
	switch {
	case req.Task != nil:
		resp.Result, err = s.runTask(ctx, req.Task)
	case req.Status != nil:
		resp.Status = s.statusOf(*req.Status)
	case req.EndOffsetsOf != "":
		resp.EndOffsets = s.endOffsetsOf(req.EndOffsetsOf)
	default:
		err = errors.New("unsupported request")
	}
	return resp, err
}

// ServeBroker serves the request of another broker, which the caller has authenticated, and closes the connection.
func (s *Service) ServeBroker(conn net.Conn) {
	ctx, cancel := context.WithTimeout(s.ctx, roundTimeout)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	var req request
	if json.NewDecoder(io.LimitReader(conn, maxMessageBytes)).Decode(&req) != nil {
		return
	}
	go func() {
		_, _ = io.Copy(io.Discard, conn)
		cancel()
	}()
	resp, err := s.handle(ctx, req)
	if err != nil {
		resp = response{Error: err.Error()}
	}
	if json.NewEncoder(conn).Encode(resp) == nil {
		<-ctx.Done() // closing first could reset the connection, and discard the response
	}
}

var errFenced = errors.New("the broker is fenced")

func (s *Service) call(ctx context.Context, broker int32, req request) (resp response, err error) {
	if broker == s.o.NodeID {
		return s.handle(ctx, req)
	}
	if s.fenced(broker) {
		return resp, errFenced
	}
	conn, err := s.o.Dial(broker)
	if err != nil {
		return resp, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		defer conn.Close()
		for env.Sleep(ctx, s.o.Env.Clock, livenessInterval) {
			if s.fenced(broker) {
				cancel(errFenced)
			}
		}
	}()
	if err = json.NewEncoder(conn).Encode(req); err == nil {
		err = json.NewDecoder(io.LimitReader(conn, maxMessageBytes)).Decode(&resp)
	}
	if err != nil {
		return resp, cmp.Or(context.Cause(ctx), err)
	}
	if resp.Error != "" {
		return resp, errors.New(resp.Error)
	}
	return resp, nil
}

func (s *Service) fenced(broker int32) bool {
	b, ok := s.o.Image().Broker(broker)
	return !ok || b.Fenced
}
