package container

import (
	"cmp"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/internal/config"
)

const votersKey = "controller.quorum.voters"

// directoryID matches the last field of ID@HOST:PORT:DIRECTORY.
var directoryID = regexp.MustCompile(`(:\d+):[\w-]{22}`)

// deriveVoters translates the initial controllers with which Bitnami formats a dynamic quorum.
func (t *translation) deriveVoters() error {
	const name = "KAFKA_INITIAL_CONTROLLERS"
	t.derive(votersKey, directoryID.ReplaceAllString(t.env[name], "$1"), name)
	return nil
}

// standalone reports whether the configuration names no quorum.
func (t *translation) standalone() bool {
	return t.get(votersKey) == "" && t.get("controller.quorum.bootstrap.servers") == ""
}

// checkQuorum rejects a broker that relies on ZooKeeper to find other brokers, and warns about a KRaft node that lacks its voters. A
// container sees only its own settings, so this is a heuristic; config.Load warns about every zookeeper.connect.
func (t *translation) checkQuorum() error {
	if !t.standalone() {
		return nil
	}
	evidence := cmp.Or(t.evidenceOfOtherBrokers(), t.evidenceOfFirstBroker())
	if evidence == "" {
		return t.checkScale()
	}
	if t.get("zookeeper.connect") == "" {
		if t.get("process.roles") != "" {
			t.warn(votersKey, "unset, so this node bootstraps its own cluster, although "+evidence+" indicates several brokers")
		}
		return nil
	}
	secret := ""
	if t.securesClients() && t.get("cluster.secret.file") == "" {
		secret = " Unless they log in to each other with a SASL password, also set KAFKA_CLUSTER_SECRET_FILE on all of them " +
			"to a file with the same secret (openssl rand -hex 32)."
	}
	return fmt.Errorf("%s indicates several brokers, but ZooKeeper is not used, so each would be a separate cluster: "+
		"set KAFKA_CONTROLLER_QUORUM_VOTERS (%s) on all of them to their ids and hosts with an unused port, "+
		"such as 1@kafka1:9099,2@kafka2:9099,3@kafka3:9099.%s If this is the only broker, remove zookeeper.connect", evidence, votersKey, secret)
}

func (t *translation) hasData() bool {
	dir, _, _ := strings.Cut(cmp.Or(t.get("log.dirs"), t.get("log.dir")), ",")
	return formatted(dir)
}

// securesClients estimates whether the node authenticates or authorizes clients. It reads raw text, because the configuration may be invalid.
func (t *translation) securesClients() bool {
	protocols := strings.ToUpper(t.get("listeners") + t.get("listener.security.protocol.map"))
	return t.get("authorizer.class.name") != "" || strings.Contains(protocols, "SASL_") || strings.EqualFold(t.get("ssl.client.auth"), "required")
}

// laterHost matches a listener on a host such as kafka2 or broker-03, and captures the name and the number.
var laterHost = regexp.MustCompile(`(?i)://((?:kafka|broker)[a-z_-]*0?([2-9]))[.:]`)

// numberedHost matches a listener on a host such as kafka2 or broker-1.example.com.
var numberedHost = regexp.MustCompile(`://[A-Za-z][A-Za-z_-]*0?[1-9][.:]`)

// firstHost matches a listener on a host such as kafka1 or broker-0, and captures the name.
var firstHost = regexp.MustCompile(`(?i)://((?:kafka|broker)[a-z_-]*0?[01])[.:]`)

const offsetsFactor = "offsets.topic.replication.factor"

// evidenceOfFirstBroker recognizes the first broker of a ZooKeeper cluster, whose id and host would also suit a single broker. The
// difference is the offsets topic: its replication factor defaults to 3 in Apache's and Confluent's images, so a single broker has to set
// it. Bitnami's and wurstmeister's images default to 1. A broker that has data has been running alone, and keeps doing so.
func (t *translation) evidenceOfFirstBroker() string {
	if t.get("zookeeper.connect") == "" || t.get(offsetsFactor) != "" || t.hasData() {
		return ""
	}
	for _, key := range []string{"transaction.state.log.replication.factor", "transaction.state.log.min.isr"} {
		if n, _ := strconv.Atoi(t.get(key)); n > 1 {
			return key + "=" + t.get(key)
		}
	}
	if t.bitnami || t.variables["advertised.listeners"].Name != "KAFKA_ADVERTISED_LISTENERS" {
		return ""
	}
	if m := firstHost.FindStringSubmatch(t.get("advertised.listeners")); m != nil {
		return "the advertised host " + m[1] + " without " + offsetsFactor + "=1"
	}
	if strings.Contains(t.get("zookeeper.connect"), ",") {
		return "a ZooKeeper ensemble without " + offsetsFactor + "=1"
	}
	return ""
}

func (t *translation) evidenceOfOtherBrokers() string {
	for _, key := range []string{"default.replication.factor", offsetsFactor, "min.insync.replicas"} {
		if n, _ := strconv.Atoi(t.get(key)); n > 1 {
			return key + "=" + t.get(key)
		}
	}
	// Brokers are numbered from 0, 1, 101 or 1001, so 2, 102 and 1002 are rarely the first.
	looksSingle := t.get(offsetsFactor) == "1" && !numberedHost.MatchString(t.get("advertised.listeners"))
	for _, key := range []string{"broker.id", "node.id"} {
		if id, _ := strconv.Atoi(t.get(key)); id%100 >= 2 && id%100 <= 9 && !looksSingle {
			return key + "=" + t.get(key)
		}
	}
	// kafka2 with only zookeeper2, or with a chroot such as /kafka2, is a second cluster.
	if m := laterHost.FindStringSubmatch(t.get("advertised.listeners")); m != nil {
		servers, chroot, _ := strings.Cut(t.get("zookeeper.connect"), "/")
		host, _, _ := strings.Cut(servers, ":")
		ownZooKeeper := !strings.Contains(servers, ",") && strings.HasSuffix(host, m[2])
		if !ownZooKeeper && !strings.HasSuffix(chroot, m[2]) {
			return "the advertised host " + m[1]
		}
	}
	return ""
}

// deriveClusterListener makes a voter without a controller listener listen where the other voters expect it. Setting the voters is then
// enough to convert a ZooKeeper configuration.
func (t *translation) deriveClusterListener(cfg *config.Config) error {
	voters, err := cfg.Voters()
	if err != nil || len(voters) == 0 || t.get("cluster.listener") != "" {
		return err
	}
	l, err := cfg.ClusterListener()
	if err != nil || slices.Contains(cfg.List("controller.listener.names"), l.Name) {
		return err
	}
	i := slices.IndexFunc(voters, func(v config.Voter) bool { return int(v.ID) == cfg.Int("node.id") })
	switch {
	case i < 0:
		t.derive("process.roles", "broker", votersKey)
	case len(voters) > 1 || t.get("zookeeper.connect") != "":
		address := voters[i].Addr
		t.set("cluster.listener", net.JoinHostPort(t.layout.BindHost, address[strings.LastIndexByte(address, ':')+1:]), votersKey)
		t.derive("cluster.advertised.listener", address, votersKey)
	}
	return nil
}
