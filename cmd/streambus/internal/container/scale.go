package container

// The containers of `docker compose up --scale` have the same settings as a single broker. Only their names show that there are several.
// A container learns its name from Docker's DNS server, which resolves its address to CONTAINER.NETWORK.

import (
	"fmt"
	"net"
	"regexp"
	"strings"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

const dnsTimeout = time.Second

// laterReplica matches PROJECT-SERVICE-NUMBER.PROJECT_NETWORK. with a number above 1, and captures the container and the network.
// Compose 1 has underscores in place of the hyphens.
var laterReplica = regexp.MustCompile(`^(.+[-_](?:[2-9]|[1-9]\d+))\.([^.]+)\.$`)

// checkScale rejects a new broker that relies on ZooKeeper to find the other containers of its Compose service. The first container starts.
// So does a broker whose offsets topic has one replica, because a container_name such as PROJECT-cluster-2 looks like a scaled service too.
func (t *translation) checkScale() error {
	if t.layout.DockerDNS == "" || t.get("zookeeper.connect") == "" || t.get(offsetsFactor) == "1" || t.hasData() {
		return nil
	}
	name := reverseLookup(t.layout.DockerDNS)
	m := laterReplica.FindStringSubmatch(name)
	if m == nil || !namedByCompose(m[1], m[2]) {
		return nil
	}
	return fmt.Errorf("%s is one of several containers of a Compose service, but ZooKeeper is not used, so each would be a separate cluster: "+
		"run one container, or give each broker its own service and set KAFKA_CONTROLLER_QUORUM_VOTERS (%s) on all of them to their ids and hosts "+
		"with an unused port, such as 1@kafka1:9099,2@kafka2:9099,3@kafka3:9099. If this is the only broker, remove zookeeper.connect", m[1], votersKey)
}

// namedByCompose reports whether a container's name has the project of its network, a service and a number, unlike a container_name such as kafka-2.
func namedByCompose(container, network string) bool {
	for i, r := range network {
		if r != '_' {
			continue
		}
		rest, inProject := strings.CutPrefix(container, network[:i])
		if inProject && strings.IndexAny(rest, "-_") == 0 && strings.LastIndexAny(rest, "-_") > 0 {
			return true
		}
	}
	return false
}

// reverseLookup returns the name that a DNS server has for this host, or "". net.LookupAddr would return the entry in /etc/hosts instead.
func reverseLookup(server string) string {
	ip := hostAddress()
	conn, err := net.Dial("udp", server)
	if err != nil {
		return ""
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(dnsTimeout))
	message := dnsmessage.Message{Questions: []dnsmessage.Question{{
		Name: dnsmessage.MustNewName(fmt.Sprintf("%d.%d.%d.%d.in-addr.arpa.", ip[3], ip[2], ip[1], ip[0])), Type: dnsmessage.TypePTR, Class: dnsmessage.ClassINET,
	}}}
	query, _ := message.Pack() // it is valid
	_, _ = conn.Write(query)   // after an error the read fails, too
	response := make([]byte, 512)
	n, err := conn.Read(response)
	if err != nil || message.Unpack(response[:n]) != nil {
		return ""
	}
	for _, record := range message.Answers {
		if pointer, ok := record.Body.(*dnsmessage.PTRResource); ok {
			return pointer.PTR.String()
		}
	}
	return ""
}

// hostAddress returns the first IPv4 address of this host, which is the loopback address only if there is no other.
func hostAddress() net.IP {
	addresses, _ := net.InterfaceAddrs() // empty after an error
	for _, a := range addresses {
		if network, ok := a.(*net.IPNet); ok && network.IP.To4() != nil && !network.IP.IsLoopback() {
			return network.IP.To4()
		}
	}
	return net.IP{127, 0, 0, 1}
}
