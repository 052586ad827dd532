package container

import (
	"net"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// dockerDNS starts a DNS server that resolves every address to name, and returns its address.
func dockerDNS(t *testing.T, name string) string {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	go func() {
		query := make([]byte, 512)
		n, client, err := conn.ReadFrom(query)
		var m dnsmessage.Message
		if err != nil || m.Unpack(query[:n]) != nil || m.Questions[0].Type != dnsmessage.TypePTR {
			return
		}
		m.Response = true
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: m.Questions[0].Name, Class: dnsmessage.ClassINET},
			Body:   &dnsmessage.PTRResource{PTR: dnsmessage.MustNewName(name)},
		}}
		response, _ := m.Pack()
		_, _ = conn.WriteTo(response, client)
	}()
	return conn.LocalAddr().String()
}

func TestScaledComposeService(t *testing.T) {
	const zk, advice = "KAFKA_CFG_ZOOKEEPER_CONNECT=z:2181", "run one container, or give each broker its own service"
	const second = "shop-kafka-2.shop_default."
	run(t, map[string]scenario{
		"first container":   {env: zk, dnsName: "shop-kafka-1.shop_default."},
		"second container":  {env: zk, dnsName: second, err: advice},
		"eleventh":          {env: zk, dnsName: "my_shop-kafka-11.my_shop_back_end.", err: advice},
		"Compose 1":         {env: zk, dnsName: "shop_kafka_3.shop_default.", err: advice},
		"service kafka-2":   {env: zk, dnsName: "shop-kafka-2-1.shop_default."},
		"container_name":    {env: zk, dnsName: "my-kafka-2.shop_default."},
		"named as project":  {env: zk, dnsName: "kafka-2.kafka_default."},
		"single broker":     {env: zk + " | KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1", dnsName: "kafka-cluster-2.kafka_default."},
		"with data":         {env: zk, dnsName: second, files: properties{"/var/lib/kafka/data/meta.properties": ""}},
		"without ZooKeeper": {dnsName: second},
	})
}
