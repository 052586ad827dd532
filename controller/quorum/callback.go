package quorum

// Callbacks authenticate the active controller to a broker when the two share no credential.
//
// Kafka's brokers only call controllers, so a PLAINTEXT controller listener on a private network is safe there. Here raft's leader also calls
// brokers, on a port that clients may reach, and whoever speaks raft there can rewrite the broker's ACLs. Such a broker therefore trusts only
// what Kafka's broker trusts, the controllers' addresses:
//
//  1. The broker puts a random challenge into its answer to the hello of a raft connection.
//  2. The caller records the challenge, together with the address that it has dialed.
//  3. The broker asks a controller for the leader, dials it, and asks whether it has that challenge for the broker's address.
//
// The address in step 2 keeps another host that the leader dials from relaying a challenge.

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
	// A callback may overtake the answer that carries its challenge, so the leader looks several times.
	challengePause = 10 * time.Millisecond
	challengeTries = 100
)

var errUnconfirmed = errors.New("the active controller has not confirmed that it opened this connection")

// callbacks is both sides of the exchange.
type callbacks struct {
	q *Quorum

	mu       sync.Mutex
	received []string // challengeKey, oldest first
}

func challengeKey(address, challenge string) string { return address + " " + challenge }

// addChallenge is step 1.
func addChallenge(answer *hello) string {
	answer.Info.challenge = rand.Text()
	return answer.Info.challenge
}

// record is step 2.
func (c *callbacks) record(address string, answer hello) {
	challenge := answer.Info.challenge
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

// serve answers step 3: one byte confirms, closing the connection denies.
func (c *callbacks) serve(s *stream, conn net.Conn) {
	defer conn.Close()
	question, err := readFrame(conn)
	if err != nil {
		return
	}
	for range challengeTries {
		if c.has(string(question.body)) {
			_, _ = conn.Write([]byte{1}) // after an error the leader connects again
			return
		}
		if !s.pause(challengePause) {
			return
		}
	}
}

// confirm is step 3.
func (c *callbacks) confirm(s *stream, caller hello, challenge string) error {
	address, ok := c.controllerAddress(s, caller.serverID())
	if !ok {
		return errUnconfirmed
	}
	conn, answer, err := s.call(address, caller.serverID(), purposeCallback, dialTimeout)
	if answer.Refusal == unknownPurpose(purposeCallback) {
		// Only the controller itself can say this, and without its connections a rolling upgrade could not begin with the brokers.
		if _, ok := s.repeats.allow(answer.Refusal); ok {
			s.log.Warn("cluster listener: raft connections are unauthenticated until the controllers are upgraded", "controller", address)
		}
		return nil
	}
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
	controllers := c.q.others()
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

// locate returns the address of server if it is the controller at address, or that controller's leader.
func locate(s *stream, address, server string) (string, bool) {
	conn, answer, err := s.call(address, "", purposeFollow, probeTimeout)
	if err == nil {
		defer conn.Close()
	}
	if answer.Purpose == purposeFollow && answer.serverID() == server { // also if its release has no followers
		return address, true
	}
	if err != nil {
		return "", false
	}
	_, _ = conn.Write(frame{id: ^uint64(0), kind: tellIndex}.bytes()) // after an error the read fails, too
	first, err := readFrame(impatientReader{conn})
	v, ok := parseView(first.body)
	return v.leader.address, err == nil && ok && v.leader.server == server
}
