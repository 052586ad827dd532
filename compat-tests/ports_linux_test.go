package compat

import (
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// listeningSockets returns the addresses of all TCP sockets that the node's process listens on, according to the kernel.
func listeningSockets(t *testing.T, b *broker) (addresses []string) {
	t.Helper()
	proc := fmt.Sprintf("/proc/%d/", b.process.PID())
	descriptors, _ := filepath.Glob(proc + "fd/*")
	owned := map[string]bool{}
	for _, fd := range descriptors {
		target, _ := os.Readlink(fd)
		owned[target] = true
	}
	for _, table := range []string{"net/tcp", "net/tcp6"} {
		text, _ := os.ReadFile(proc + table) // there is no tcp6 without IPv6
		for line := range strings.Lines(string(text)) {
			const listening = "0A"
			if f := strings.Fields(line); f[3] == listening && owned["socket:["+f[9]+"]"] {
				_, hex, _ := strings.Cut(f[1], ":")
				port, _ := strconv.ParseUint(hex, 16, 16)
				addresses = append(addresses, fmt.Sprintf("127.0.0.1:%d", port))
			}
		}
	}
	slices.Sort(addresses)
	if !slices.Contains(addresses, b.admin) || len(addresses) < 2 {
		t.Fatalf("node %d listens on %v only", b.id, addresses)
	}
	return slices.Compact(addresses)
}

// responds sends a request, and reports whether the response begins with prefix and has more after it.
func responds(c net.Conn, request, prefix string) bool {
	c.Write([]byte(request))
	response := make([]byte, len(prefix)+1)
	_, err := io.ReadFull(c, response)
	return err == nil && strings.HasPrefix(string(response), prefix)
}

// asNode exchanges the hellos of the cluster listener (controller/quorum/docs/format/hello.md), and then sends a request.
func asNode(purpose byte, request string) func(net.Conn) bool {
	return func(c net.Conn) bool {
		const magic = "SBCL\x01"
		if !responds(c, magic+string([]byte{purpose, 0, 0, 0, 99})+string(make([]byte, 16+3*2+1)), magic) {
			return false
		}
		io.CopyN(io.Discard, c, 4+16)
		for range 3 {
			var size uint16
			binary.Read(c, binary.BigEndian, &size)
			io.CopyN(io.Discard, c, int64(size))
		}
		io.CopyN(io.Discard, c, 1)
		return responds(c, request, "")
	}
}

// dataRequests are one request for data in each protocol that a node speaks.
func dataRequests() map[string]func(net.Conn) bool {
	encode := func(r kmsg.Request) string { return string(kmsg.NewRequestFormatter().AppendRequest(nil, r, 1)) }
	kafka := func(r kmsg.Request) func(net.Conn) bool {
		return func(c net.Conn) bool { return responds(c, encode(r), "\x00\x00") }
	}
	get := func(path string) string { return "GET " + path + " HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n" }
	frame := func(kind byte) string { return string([]byte{3: 9, 12: kind}) }
	sized := func(text string) string { return string([]byte{0, byte(len(text))}) + text }
	return map[string]func(net.Conn) bool{
		"Kafka broker":          kafka(kmsg.NewPtrMetadataRequest()),
		"Kafka controller":      kafka(kmsg.NewPtrDescribeQuorumRequest()),
		"HTTP admin API":        func(c net.Conn) bool { return responds(c, get("/v1/topics"), "HTTP/1.1 200") },
		"HTTP console or proxy": func(c net.Conn) bool { return responds(c, get("/topics"), "HTTP/1.1 200") },
		"metadata raft":         asNode(1, "\x00\x80"), // an empty AppendEntries
		"metadata command":      asNode(3, frame(2)),
		"metadata session":      asNode(4, frame(2)),
		"metadata events":       asNode(6, frame(6)),
		"forwarded user":        asNode(5, sized("User:admin 127.0.0.1")+encode(kmsg.NewPtrMetadataRequest())),
		"forwarded client":      asNode(5, sized("gateway User:admin 127.0.0.1")+encode(kmsg.NewPtrMetadataRequest())),
		"node API":              asNode(5, sized("node")+get("/")),
	}
}

// servedAnonymously returns the dataRequests that a socket answers without a credential, in plaintext or over TLS.
func servedAnonymously(t *testing.T, address string) (served []string) {
	t.Helper()
	try := func(transport string, request func(net.Conn) bool) bool {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Error(err)
			return false
		}
		defer c.Close()
		c.SetDeadline(time.Now().Add(waitTimeout))
		if transport != "plaintext" {
			c = tls.Client(c, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{transport}})
		}
		return request(c)
	}
	var mu sync.Mutex
	var attempts sync.WaitGroup // some last until the node's handshake timeout
	isHTTP := try("plaintext", func(c net.Conn) bool { return responds(c, "GET / HTTP/1.0\r\n\r\n", "HTTP/") })
	for name, request := range dataRequests() {
		if isHTTP && !strings.HasPrefix(name, "HTTP") {
			continue // the server would wait for the end of a request line
		}
		for _, transport := range []string{"plaintext", "http/1.1", "streambus-controller", "streambus-broker"} {
			attempts.Go(func() {
				if try(transport, request) {
					mu.Lock()
					defer mu.Unlock()
					served = append(served, name)
				}
			})
		}
	}
	attempts.Wait()
	return served
}

func TestNoSocketServesDataWithoutAuthentication(t *testing.T) {
	t.Parallel()
	notKafka(t)
	t.Run("control", func(t *testing.T) {
		b := startBroker(t)
		var served []string
		for _, address := range listeningSockets(t, b) {
			served = append(served, servedAnonymously(t, address)...)
		}
		for name := range dataRequests() {
			if !slices.Contains(served, name) {
				t.Errorf("an unsecured node does not answer %q, so that request proves nothing", name)
			}
		}
	})
	for _, setup := range []nodeSecurity{bySecret, byCertificates, bySASL, byPrivateNetwork} {
		for _, roles := range [][]string{{bothRoles, "broker"}, {"controller", "broker"}, {bothRoles, bothRoles, "controller", "broker"}} {
			t.Run(setup.name+"/"+strings.Join(roles, "+"), func(t *testing.T) {
				t.Parallel()
				if testing.Short() && len(roles) > 2 && setup.name != byCertificates.name {
					t.Skip("one setup with three voters is enough for -short")
				}
				nodes := prepareSecured(t, setup, "SASL_SSL", roles...)
				startRoles(t, nodes)
				for _, b := range nodes {
					for _, address := range listeningSockets(t, b) {
						served := servedAnonymously(t, address)
						if setup.name == byPrivateNetwork.name && address == b.cluster { // the file declares this port open, as in Kafka
							served = slices.DeleteFunc(served, func(s string) bool { return strings.HasPrefix(s, "metadata") || strings.HasPrefix(s, "Kafka") })
						}
						if len(served) > 0 {
							t.Errorf("node %d serves %q at %s", b.id, served, address)
						}
					}
				}
			})
		}
	}
	t.Run("single node without a controller listener", func(t *testing.T) {
		b := prepareBroker(t, 1)
		b.withProperties("listeners=SASL_PLAINTEXT://"+b.addr, "sasl.enabled.mechanisms=SCRAM-SHA-512", "cluster.listener=127.0.0.1:0")
		startRoles(t, []*broker{b})
		for _, address := range listeningSockets(t, b) {
			if served := servedAnonymously(t, address); len(served) > 0 {
				t.Errorf("%s serves %q", address, served)
			}
		}
	})
}

func TestMetadataIsReadableByItsOwnerOnly(t *testing.T) {
	t.Parallel()
	notKafka(t)
	b := newBroker(t)
	for range 2 { // the second start finds the modes of an earlier release
		b.start()
		b.stop()
		err := filepath.Walk(filepath.Join(b.dir, "raft"), func(name string, info fs.FileInfo, err error) error {
			if err != nil {
				return err
			}
			if info.Mode()&0o077 != 0 {
				t.Errorf("%s has mode %v", name, info.Mode())
			}
			return os.Chmod(name, info.Mode()|0o044)
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
