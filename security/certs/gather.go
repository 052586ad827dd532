package certs

// crypto/tls makes a system call for each record of 16 KiB, and these cost twice as much as encrypting. Write gathers the records.

import (
	"cmp"
	"crypto/tls"
	"slices"
	"sync"
)

const (
	recordBytes = 16 << 10
	// gatherBytes is how much is encrypted for one system call.
	gatherBytes = 256 << 10
)

// gatherBuffers also have room for the headers and tags of the records.
var gatherBuffers = sync.Pool{New: func() any { return new([gatherBytes + recordBytes]byte) }}

// Write is c.Write for a connection that Accept has returned. One goroutine at a time may call it. After an error the connection is of no use.
func Write(c *tls.Conn, b []byte) error {
	s, ok := c.NetConn().(*socket)
	if !ok || len(b) <= recordBytes {
		_, err := c.Write(b)
		return err
	}
	buffer := gatherBuffers.Get().(*[gatherBytes + recordBytes]byte)
	defer gatherBuffers.Put(buffer)
	for piece := range slices.Chunk(b, gatherBytes) {
		s.gatherIn(buffer[:0])
		_, err := c.Write(piece)
		if err = cmp.Or(err, s.sendGathered()); err != nil {
			return err
		}
	}
	return nil
}

func (s *socket) gatherIn(buffer []byte) {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.gathered = buffer
}

func (s *socket) sendGathered() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	_, err := s.Conn.Write(s.gathered)
	s.gathered = nil
	return err
}

// Write keeps the records in their order, also those that crypto/tls sends by itself while the connection is read or closed.
func (s *socket) Write(b []byte) (int, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.gathered == nil {
		return s.Conn.Write(b)
	}
	s.gathered = append(s.gathered, b...)
	return len(b), nil
}
