package launcher

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"
)

// These ports are below those that Linux and macOS assign to a socket that asks for any, so no such socket takes one while its node
// restarts.
const firstPort, portCount = 10000, 32768 - 10000

var (
	portOffset = rand.Uint32N(portCount) // keeps concurrent programs apart
	portsTaken atomic.Uint32
)

// FreeAddresses returns addresses on 127.0.0.1 that had no listener a moment ago. It assigns ports in turn, so no two callers in a
// process get the same one.
func FreeAddresses(n int) ([]string, error) {
	var addresses []string
	for tried := 0; len(addresses) < n; tried++ {
		if tried == portCount {
			return nil, fmt.Errorf("fewer than %d ports from %d to %d are free", n, firstPort, firstPort+portCount-1)
		}
		address := fmt.Sprint("127.0.0.1:", firstPort+(portOffset+portsTaken.Add(1))%portCount)
		l, err := net.Listen("tcp", address)
		if err == nil && l.Close() == nil {
			addresses = append(addresses, address)
		}
	}
	return addresses, nil
}

// Listening returns a check for Process.Await that passes when an address accepts connections.
func Listening(address string) func() error {
	return func() error {
		c, err := net.DialTimeout("tcp", address, time.Second)
		if err != nil {
			return err
		}
		return c.Close()
	}
}
