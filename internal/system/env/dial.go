package env

import (
	"context"
	"net"
	"time"
)

// DialTCP connects like Net.Dial, but returns as soon as ctx ends. The abandoned attempt continues until its timeout, and its connection is
// closed.
func DialTCP(ctx context.Context, n Net, address string, timeout time.Duration) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	done := make(chan result)
	go func() {
		conn, err := n.Dial("tcp", address, timeout)
		select {
		case done <- result{conn, err}:
		case <-ctx.Done():
			if err == nil {
				_ = conn.Close()
			}
		}
	}()
	select {
	case r := <-done:
		return r.conn, r.err
	case <-ctx.Done():
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: context.Cause(ctx)}
	}
}
