package compat

import (
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	servedWithin = 15 * time.Second // after a new certificate's file is there
	takenWithin  = time.Second      // after an ACL was taken away
)

// TestSessionAndCertificateRenewalUnderLoad has stock clients produce and consume over SASL_SSL while they re-authenticate repeatedly and
// the nodes' certificates are rotated. No record may be lost. DURATION sets the length of the run.
func TestSessionAndCertificateRenewalUnderLoad(t *testing.T) {
	session, every, renewals, rate := 2*time.Second, 10*time.Second, 2, 100
	if full {
		session, every, renewals, rate = 10*time.Second, time.Minute, 5, 1667
	}
	s := startSecuredNodes(t, clusterNodes, openMetrics, "sasl.enabled.mechanisms=SCRAM-SHA-512", fmt.Sprintf("connections.max.reauth.ms=%d", session.Milliseconds()))
	s.addUser("alice")
	s.addUser("bob")
	s.createTopic("visits", 1)
	s.createTopic("taken", 1, 2, 3)
	s.allow("topic:orders-~ User:alice * write allow", "topic:orders-~ User:alice * read allow", "topic:visits User:alice * write allow", "group:readers~ User:alice * read allow")

	var clients []*renewedClient
	for _, name := range loadClientNames {
		clients = append(clients, s.startClient(t, name, rate))
	}
	enough := make(chan struct{})
	var running sync.WaitGroup
	for _, c := range clients {
		running.Go(func() { c.run(enough) })
	}
	for n := range int(runTime(t, time.Duration(renewals)*every) / every) {
		began := time.Now()
		s.renewCertificates(n)
		if n == 0 {
			s.takeAway("bob", "taken")
		}
		time.Sleep(time.Until(began.Add(every)))
	}
	close(enough)
	running.Wait()

	for _, c := range clients {
		c.load.stop()
	}
	for _, c := range clients {
		c.readTo(checkTopic(t, s.cluster, "orders-"+c.name, make([]int64, clusterNodes), []*load{c.load}))
		t.Logf("%s: %d records written, %v read, %d times with a new producer", c.load.name, len(c.load.acks), c.next, c.visits)
		c.load.driver.quit()
	}
	s.loggedInAgain()
}

// renewedClient is a client that writes all the time, reads that back, and now and then opens a new connection.
type renewedClient struct {
	*load
	next   [clusterNodes]int64 // the offset that it must read next in each partition
	visits int
	broken bool
}

func (s *securedNodes) startClient(t *testing.T, name string, rate int) *renewedClient {
	t.Helper()
	topic := "orders-" + name
	s.createTopic(topic, 1, 2, 3)
	d := startDriver(t, &broker{addr: s.bootstrap()}, clientNamed(t, name))
	d.must("log_in", fields{"bootstrap": strings.Join(s.encrypted, ","), "properties": s.properties("alice")}, nil)
	d.must("join", fields{"group": "readers-" + name, "topics": []string{topic}, "instance_id": nil, "assignor": nil, "session_timeout_ms": 45_000, "client_id": nil}, nil)
	return &renewedClient{load: loadOf(t, d, name, topic, clusterNodes, rate, 0)}
}

const visitEvery = time.Second

func (c *renewedClient) run(enough <-chan struct{}) {
	for last := time.Now(); !c.broken; time.Sleep(50 * time.Millisecond) {
		select {
		case <-enough:
			return
		default:
		}
		c.take()
		if time.Since(last) < visitEvery {
			continue
		}
		last = time.Now()
		if err := c.driver.ask("produce", fields{"topic": "visits", "codec": "none", "idempotent": nil, "records": []sentRecord{{Value: []byte("x")}}}, nil); err != nil {
			c.fault("%v", err)
		}
		c.visits++
	}
}

func (c *renewedClient) fault(format string, args ...any) {
	c.broken = true
	c.t.Errorf("%s: %s", c.name, fmt.Sprintf(format, args...))
}

// take reads what has come, which must be every record once and in order, and commits it.
func (c *renewedClient) take() {
	var got struct {
		Records []sentRecord
		Error   *string
	}
	if err := c.driver.ask("member", nil, &got); err != nil {
		c.fault("%v", err)
		return
	}
	if got.Error != nil {
		c.fault("its consumer says %s", *got.Error)
	}
	for _, r := range got.Records {
		if p := *r.Partition; r.Offset != c.next[p] {
			c.fault("%d-%d was read, and %d was to come", p, r.Offset, c.next[p])
			return
		}
		c.next[*r.Partition]++
	}
	if len(got.Records) == 0 {
		return
	}
	if err := c.driver.ask("member_commit", nil, nil); err != nil {
		c.fault("%v", err)
	}
}

// readTo waits until all is read.
func (c *renewedClient) readTo(ends []int64) {
	c.t.Helper()
	eventually(c.t, fmt.Sprintf("%s reads to %v", c.name, ends), func() bool {
		if !c.broken {
			c.take()
		}
		return c.broken || c.next == [clusterNodes]int64(ends)
	})
}

// renewCertificates replaces the files of all nodes, and waits until new connections see the new certificates.
func (s *securedNodes) renewCertificates(round int) {
	s.t.Helper()
	old, replaced := map[string]string{}, map[string]time.Time{}
	for i, addr := range s.encrypted {
		old[addr] = s.serial(addr)
		s.newCertificate(i + 1)
		replaced[addr] = time.Now()
	}
	var slowest time.Duration
	eventually(s.t, "all nodes have new certificates", func() bool {
		for addr, serial := range old {
			if s.serial(addr) != serial {
				slowest = max(slowest, time.Since(replaced[addr]))
				delete(old, addr)
			}
		}
		return len(old) == 0
	})
	reportLatency(s.t, fmt.Sprintf("renewal %d: new certificates served", round+1), slowest, servedWithin)
}

// serial is the number of the certificate that a new connection sees.
func (s *securedNodes) serial(addr string) string {
	s.t.Helper()
	c, err := tls.Dial("tcp", addr, s.clientTLS())
	if err != nil {
		s.t.Fatal(err)
	}
	defer c.Close()
	s.looks[addr]++
	return c.ConnectionState().PeerCertificates[0].SerialNumber.String()
}

// takeAway takes the right to write from a user who writes to a partition of each node.
func (s *securedNodes) takeAway(user, topic string) {
	s.t.Helper()
	right := "topic:" + topic + " User:" + user + " * write allow"
	s.allow(right)
	machine := startPulse(s.t)
	writing, refused := make(chan error, clusterNodes), make(chan time.Time, clusterNodes)
	for p, addr := range s.encrypted {
		go func() { refused <- s.writeUntilRefused(addr, user, topic, int32(p), writing) }()
	}
	for range s.encrypted {
		if err := <-writing; err != nil {
			s.t.Fatal(err)
		}
	}
	acl := aclOf(right)
	req := kmsg.NewPtrDeleteACLsRequest()
	req.Version = 3
	req.Filters = []kmsg.DeleteACLsRequestFilter{{ResourceType: acl.ResourceType, ResourceName: &acl.ResourceName, ResourcePatternType: acl.ResourcePatternType, Principal: &acl.Principal, Host: &acl.Host, Operation: acl.Operation, PermissionType: acl.PermissionType}}
	began := time.Now()
	if r := openWire(s.t, s.nodes[0].addr).must(s.t, req).(*kmsg.DeleteACLsResponse).Results[0]; r.ErrorCode != 0 || len(r.MatchingACLs) != 1 {
		s.t.Fatalf("%+v", r)
	}
	var slowest time.Duration
	for range s.encrypted {
		slowest = max(slowest, (<-refused).Sub(began))
	}
	reportLatency(s.t, "deleted ACL enforced on all nodes", slowest, takenWithin+5*machine.held(began, time.Now()))
}

// writeUntilRefused says in writing that a first record was written, and returns when one was refused.
func (s *securedNodes) writeUntilRefused(addr, user, topic string, partition int32, writing chan<- error) time.Time {
	w, err := s.logIn(addr, user)
	if err != nil {
		writing <- err
		return time.Time{}
	}
	defer func() { w.close() }()
	written, until := 0, time.Now().Add(time.Second)
	for end := time.Now().Add(waitTimeout); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(until) { // its login ends soon
			next, err := s.logIn(addr, user)
			if err != nil {
				break
			}
			w.close()
			w, until = next, time.Now().Add(time.Second)
		}
		var code int16
		if _, code, err = w.produce(topic, partition, recordBatch([]byte("x"))); err != nil {
			break
		}
		if code == 0 {
			if written++; written == 1 {
				writing <- nil
			}
			continue
		}
		if err = kerr.ErrorForCode(code); written > 0 && errors.Is(err, kerr.TopicAuthorizationFailed) {
			return time.Now()
		}
		if written > 0 {
			break
		}
	}
	if written == 0 {
		writing <- fmt.Errorf("%s writes nothing to %s: %w", user, addr, err)
	}
	s.t.Errorf("%s at %s was not refused but told %v", user, addr, err)
	return time.Now()
}

// loggedInAgain wants more logins than there were connections.
func (s *securedNodes) loggedInAgain() {
	s.t.Helper()
	for i, b := range s.nodes {
		logins := metric(s.t, b, `streambus_logins_total{listener="SASL_SSL",mechanism="SCRAM-SHA-512",result="ok"}`)
		opened := metric(s.t, b, `streambus_connections_opened_total{listener="SASL_SSL"}`) - float64(s.looks[s.encrypted[i]])
		s.t.Logf("node %d: %v logins on %v connections", b.id, logins, opened)
		if logins <= opened {
			s.t.Errorf("node %d: nobody has logged in again on a connection", b.id)
		}
	}
}
