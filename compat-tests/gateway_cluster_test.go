package compat

import (
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"
)

// gatewayPort is that of the gateway listener where each node has an address of its own.
const gatewayPort = "9094"

// startBehindGateway starts three nodes with a gateway listener, and a load balancer before them, which is then the cluster's bootstrap address.
func startBehindGateway(t testing.TB, network *network, flags ...string) *cluster {
	t.Helper()
	notKafka(t)
	c := newCluster(t, network, slices.Concat(twoInSync, flags)...)
	addrs := freePorts(t, 1+clusterNodes)
	c.front, c.gateways = addrs[0], addrs[1:]
	for i, b := range c.nodes {
		if network != nil {
			c.gateways[i] = net.JoinHostPort(network.host(b.id), gatewayPort)
		}
		b.addGateway(c.gateways[i], c.front)
	}
	balanceConnections(t, c.front, c.gateways)
	c.start()
	return c
}

func (b *broker) addGateway(addr, advertised string) {
	b.flags = slices.Concat(b.flags, []string{
		"--listen", "PLAINTEXT://" + b.addr + ",ONE://" + addr, "--advertise", "ONE://" + advertised,
		"--set", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,ONE:PLAINTEXT", "--set", "listener.name.one.gateway=true",
	})
}

// balanceConnections gives each connection to the next of the addresses that takes it, until the test ends.
func balanceConnections(t testing.TB, front string, backs []string) {
	t.Helper()
	l, err := net.Listen("tcp", front)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for turn := 0; ; turn++ {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer client.Close()
				for i := range backs {
					if node, err := net.DialTimeout("tcp", backs[(turn+i)%len(backs)], 10*time.Second); err == nil {
						copyBothWays(client, node)
						return
					}
				}
			}()
		}
	}()
}

// copyBothWays returns when one side has ended, and closes both.
func copyBothWays(a, b net.Conn) {
	var both sync.WaitGroup
	for _, pair := range [][2]net.Conn{{a, b}, {b, a}} {
		both.Go(func() {
			io.Copy(pair[0], pair[1])
			pair[0].Close()
		})
	}
	both.Wait()
}

// closeAllPortsBut lets the test and its clients reach only one port of the nodes, until heal.
func (n *network) closeAllPortsBut(port string) {
	n.ip("-n", n.router(), "rule", "add", "from", n.host(outside), "ipproto", "tcp", "dport", port, "lookup", "main", "pref", "50")
	for place := 1; place <= clusterNodes; place++ {
		n.cutOneWay(outside, place)
	}
}
