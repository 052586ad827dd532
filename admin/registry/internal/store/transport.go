package store

// Brokers reach the leader through its cluster listener, which authenticates them. A connection carries one gob-encoded request and its
// response at a time. Fields may be added to either, but never renamed.

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/streambus/streambus/controller/topicconfig"
)

const (
	callTimeout = 5 * time.Second
	idleTimeout = time.Minute
	maxIdle     = 2 // one connection reads, one writes
)

// Serve answers another broker's requests until the connection or ctx ends.
func (l *Leader) Serve(ctx context.Context, c net.Conn) {
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	decoder := gob.NewDecoder(c)
	encoder := gob.NewEncoder(c)
	for {
		var req request
		if c.SetDeadline(time.Now().Add(idleTimeout)) != nil || decoder.Decode(&req) != nil {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		resp := l.handle(ctx, &req)
		cancel()
		if encoder.Encode(resp) != nil {
			return
		}
	}
}

type connection struct {
	net.Conn
	node    int32
	encoder *gob.Encoder
	decoder *gob.Decoder
}

// call sends a request to the current leader. The response is never nil.
func (s *Store) call(ctx context.Context, req request) (*response, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	req.Node = s.o.NodeID
	resp := &response{}
	topic, ok := s.o.Controller.Image().TopicByID(req.At.Topic)
	if !ok || topic.Partitions[0].Leader < 0 {
		return resp, fmt.Errorf("%s has no leader", topicconfig.Topic)
	}
	var err error
	leader := topic.Partitions[0].Leader
	if leader == s.o.NodeID {
		resp = s.o.Leader.handle(ctx, &req)
	} else {
		err = s.callRemote(ctx, leader, &req, resp)
	}
	if err == nil && resp.Err != "" {
		err = errors.New(resp.Err)
	}
	if err != nil {
		return resp, fmt.Errorf("broker %d, the leader of %s: %w", leader, topicconfig.Topic, err)
	}
	return resp, nil
}

func (s *Store) callRemote(ctx context.Context, node int32, req *request, resp *response) error {
	c, err := s.connect(node)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	if err = c.encoder.Encode(req); err == nil {
		err = c.decoder.Decode(resp)
	}
	if stop() && err == nil {
		select {
		case s.idle <- c:
			if s.ctx.Err() != nil {
				s.closeIdle()
			}
			return nil
		default:
		}
	}
	_ = c.Close()
	if err != nil {
		resp.Appended = req.Op == opAppend
		s.closeIdle()
	}
	return err
}

func (s *Store) connect(node int32) (*connection, error) {
	select {
	case c := <-s.idle:
		if c.node == node {
			return c, nil
		}
		_ = c.Close()
	default:
	}
	c, err := s.o.Dial(node)
	if err != nil {
		return nil, err
	}
	return &connection{Conn: c, node: node, encoder: gob.NewEncoder(c), decoder: gob.NewDecoder(c)}, nil
}

func (s *Store) closeIdle() {
	for {
		select {
		case c := <-s.idle:
			_ = c.Close()
		default:
			return
		}
	}
}
