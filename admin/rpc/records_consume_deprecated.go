package rpc

import (
	"context"
	"strconv"
	"time"

	"connectrpc.com/connect/v2"
)

const (
	noDeliveryWarning = "Consume without a delivery mode is deprecated, because it can lose records: set delivery to acknowledged, cursor or at-most-once"
	// noDeliveryLogInterval keeps a client that polls from filling the log.
	noDeliveryLogInterval = 10 * time.Minute
)

// warnOfNoDelivery warns the caller in a response header, because it takes every message for a record.
func (s *Server) warnOfNoDelivery(ctx context.Context, user User, group string) {
	if info, ok := connect.CallInfoForServerContext(ctx); ok {
		info.ResponseHeader().Set("Warning", "299 - "+strconv.Quote(noDeliveryWarning))
	}
	if last := s.noDeliveryLogged.Load(); last == nil || time.Since(*last) >= noDeliveryLogInterval {
		s.noDeliveryLogged.Store(new(time.Now()))
		s.o.Logger.Warn(noDeliveryWarning, "group", group, "principal", user.Principal, "client", user.Address)
	}
}

// ConsumedWithoutDelivery reports whether a client has begun the deprecated form of Consume within a period, to within ten minutes.
func (s *Server) ConsumedWithoutDelivery(within time.Duration) bool {
	last := s.noDeliveryLogged.Load()
	return last != nil && time.Since(*last) < within
}
