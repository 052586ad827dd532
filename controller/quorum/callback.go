package quorum

// Callbacks authenticate the active controller to a broker when the two share no credential.
//
// Kafka's brokers only connect to controllers, so a PLAINTEXT controller listener on a private network is safe there.
// Here the Raft leader also connects to brokers, on a port that clients may reach, and any peer that is accepted as the
// leader can rewrite the broker's ACLs. Such a broker therefore trusts only what a Kafka broker trusts, the
// controllers' addresses:
//
//  1. The broker puts a random challenge into its response to the hello of a Raft connection.
//  2. The caller records the challenge, together with the address that it has dialed.
//  3. The broker looks up the leader at a known controller, dials it, and verifies that it has that challenge for the
//     broker's address.
//
// The address in step 2 prevents a relay attack: another host that the leader dials cannot pass the broker's challenge
// off as its own.

import (
	"crypto/rand"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	maxChallenges = 256 // a leader has a few connections to each of at most nine members
	// A callback may overtake the response that carries its challenge, so the leader checks several times.
	challengePollInterval = 10 * time.Millisecond
	maxChallengePolls     = 100
)

var errUnconfirmed = errors.New("the active controller has not confirmed that it opened this connection")

// callbacks implements both sides of the exchange.
type callbacks struct {
	q *Quorum

	mu       sync.Mutex
	received []string // results of challengeKey, oldest first
}

func challengeKey(address, challenge string) string { return address + " " + challenge }

// addChallenge puts a new challenge into a hello response, and returns it (step 1).
func addChallenge(resp *hello) string {
	resp.Info.challenge = rand.Text()
	return resp.Info.challenge
}

// record stores the challenge of a hello response, if it has one, with the address that was dialed (step 2).
func (c *callbacks) record(address string, resp hello) {
	challenge := resp.Info.challenge
	if challenge == "" {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.received = append(c.received, challengeKey(address, challenge))
	if len(c.received) > maxChallenges {
		c.received = c.received[1:]
	}
}

func (c *callbacks) has(key string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Contains(c.received, key)
}

// serve is the leader's side of step 3. It confirms a challenge with one byte, and denies it by closing the connection.
func (c *callbacks) serve(s *stream, conn net.Conn) {
	defer conn.Close()
	req, err := readFrame(conn)
	if err != nil {
		return
	}
	for range maxChallengePolls {
		if c.has(string(req.body)) {
			_, _ = conn.Write([]byte{1}) // after an error the leader connects again
			return
		}
		if !s.pause(challengePollInterval) {
			return
		}
	}
}

// confirm is the broker's side of step 3. It returns nil if the Raft connection from caller may be accepted.
func (c *callbacks) confirm(s *stream, caller hello, challenge string) error {
	address, ok := c.controllerAddress(s, caller.serverID())
	if !ok {
		return errUnconfirmed
	}
	conn, _, err := s.dialPeer(address, caller.serverID(), purposeCallback, dialTimeout)
	if err != nil {
		return errors.Join(errUnconfirmed, err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(helloTimeout))
	_, _ = conn.Write(frame{body: []byte(challengeKey(s.advertise, challenge))}.bytes()) // after an error the read fails, too
	if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil {
		return errUnconfirmed
	}
	return nil
}

// controllerAddress returns the address of a server that is a voter in this node's log, or the leader according to a known controller. The
// log is empty on a new broker, and out of date on one that was stopped.
func (c *callbacks) controllerAddress(s *stream, server string) (string, bool) {
	controllers := c.q.seedAddresses()
	for _, member := range c.q.servers() {
		if member.Suffrage != raft.Voter {
			continue
		}
		if string(member.ID) == server {
			controllers = slices.Insert(controllers, 0, string(member.Address))
		} else {
			controllers = append(controllers, string(member.Address))
		}
	}
	for _, address := range controllers {
		if found, ok := locate(s, address, server); ok {
			return found, true
		}
	}
	return "", false
}

// locate returns the address of server if it is the controller at address, or the leader according to that controller.
func locate(s *stream, address, server string) (string, bool) {
	conn, resp, err := s.dialPeer(address, "", purposeFollow, probeTimeout)
	if err != nil {
		return "", false
	}
	defer conn.Close()
	if resp.serverID() == server {
		return address, true
	}
	_, _ = conn.Write(frame{id: ^uint64(0), kind: notifyIndex}.bytes()) // after an error the read fails, too
	first, err := readFrame(timeoutReader{conn})
	v, ok := parseView(first.body)
	return v.leader.address, err == nil && ok && v.leader.server == server
}
