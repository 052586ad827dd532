package main

import (
	"bytes"
	"io"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// listenAcrossRacks returns a listener whose connections reach backend with an added round-trip time. They end with their peers.
//
// Only the bytes towards the backend are delayed. For replication those are the small fetch requests, so that the kernel can splice the
// records, and the link takes little CPU from the brokers.
func listenAcrossRacks(backend string, roundTrip time.Duration) (net.Listener, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go relayAcrossRacks(client, backend, roundTrip)
		}
	}()
	return l, nil
}

func relayAcrossRacks(client net.Conn, backend string, roundTrip time.Duration) {
	defer client.Close()
	server, err := net.Dial("tcp", backend)
	if err != nil {
		return
	}
	type segment struct {
		due  time.Time
		data []byte
	}
	inTransit := make(chan segment, 1024)
	go func() {
		defer close(inTransit)
		buffer := make([]byte, 64<<10)
		for {
			n, err := client.Read(buffer)
			if err != nil {
				return
			}
			inTransit <- segment{time.Now().Add(roundTrip), bytes.Clone(buffer[:n])}
		}
	}()
	go func() {
		defer server.Close()
		for s := range inTransit {
			sleepUntil(s.due)
			_, _ = server.Write(s.data) // an error also ends the other direction
		}
	}()
	_, _ = io.Copy(client, server)
}

// sleepUntil avoids Go's timers, which are up to a millisecond late.
func sleepUntil(due time.Time) {
	for left := time.Until(due); left > 0; left = time.Until(due) {
		timeout := unix.NsecToTimeval(int64(left))
		_, _ = unix.Select(0, nil, nil, nil, &timeout)
	}
}
