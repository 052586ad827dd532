package kafkaimport

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
)

// The samples are shortened output of Kafka 2.8.2.
const (
	listedACLs = "Current ACLs for resource `ResourcePattern(resourceType=TRANSACTIONAL_ID, name=a, b, patternType=PREFIXED)`: \n" +
		" \t(principal=User:CN=jörg o'x, O=a%b, host=*, operation=DESCRIBE, permissionType=DENY)\n" +
		"\t(principal=User:alice, host=127.0.0.9, operation=ALL, permissionType=ALLOW) \n\n" +
		"Current ACLs for resource `ResourcePattern(resourceType=CLUSTER, name=kafka-cluster, patternType=LITERAL)`: \n" +
		" \t(principal=User:alice, host=*, operation=IDEMPOTENT_WRITE, permissionType=ALLOW) \n\n"

	describedKeys = `Warning: --zookeeper is deprecated and will be removed in a future version of Kafka.
Use --bootstrap-server instead to specify a broker to connect to.
Configs for default user-principal are consumer_byte_rate=1000000000
Configs for user-principal 'CN=jörg o'x, O=a%b' are request_percentage=12.5,SCRAM-SHA-256=salt=WTVHR1dKWVpZVDZYUFE0SDdUQ01IVVg3N0E=,` +
		`stored_key=fp5smpe3M/CfsceuAjWUHMl2OYiO4VYZ45GUUOhBYhQ=,server_key=lrYhWzNEEUk7ayiFrNjbnAnqxG2/HlDd1G2cz8M8ekM=,iterations=4096,producer_byte_rate=9
`
	describedByBroker = `Quota configs for the default user-principal are consumer_byte_rate=1.0E9
SCRAM credential configs for user-principal 'CN%3Dj%C3%B6rg%20o%27x%2C%20O%3Da%25b' are SCRAM-SHA-256=iterations=4096
Quota configs for the default client-id are producer_byte_rate=70000.0, consumer_byte_rate=8.0
Quota configs for user-principal 'only', the default client-id are producer_byte_rate=6.0
Quota configs for user-principal 'alice', client-id 'we are b' are producer_byte_rate=5.0
Quota configs for the default ip are connection_creation_rate=400.0
Quota configs for ip '127.0.0.9' are connection_creation_rate=4.0
Dynamic configs for broker 1 are:
  log.cleaner.threads=2 sensitive=false synonyms={DYNAMIC_BROKER_CONFIG:log.cleaner.threads=2, DEFAULT_CONFIG:log.cleaner.threads=1}
Default configs for brokers in the cluster are:
  log.cleanup.policy=compact,delete sensitive=false synonyms={DYNAMIC_DEFAULT_BROKER_CONFIG:log.cleanup.policy=compact,delete}
`
	describedConfigs = describedKeys + describedByBroker
)

func describedImage(topics, acls, configs string) (*controller.Image, error) {
	m, err := ReadDescribedTopics(topics)
	if err == nil {
		err = errors.Join(m.AddListedACLs(acls), m.AddDescribedConfigs(configs))
	}
	if err != nil {
		return nil, err
	}
	img, _, err := m.Image("c", 0)
	return img, err
}

func TestToolOutputBecomesMetadata(t *testing.T) {
	img, err := describedImage(described, listedACLs, describedConfigs)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for a := range img.Rules().All() {
		got = append(got, fmt.Sprintf("%v|%s|%v|%s|%s|%v|%v", a.Resource, a.Name, a.Pattern, a.Principal, a.Host, a.Operation, a.Permission))
	}
	for e, limits := range img.Quotas().All() {
		got = append(got, strings.ReplaceAll(fmt.Sprint(quotaEntity(e), limits), "--entity-", ""))
	}
	got = append(got, fmt.Sprint(img.Config(controller.BrokerConfig, ""), img.Config(controller.BrokerConfig, "1")))
	slices.Sort(got)
	const want = `CLUSTER|kafka-cluster|LITERAL|User:alice|*|IDEMPOTENT_WRITE|ALLOW
TRANSACTIONAL_ID|a, b|PREFIXED|User:CN=jörg o'x, O=a%b|*|DESCRIBE|DENY
TRANSACTIONAL_ID|a, b|PREFIXED|User:alice|127.0.0.9|ALL|ALLOW
[type clients default] map[producer_byte_rate:70000 consumer_byte_rate:8]
[type ips default] map[connection_creation_rate:400]
[type ips name 127.0.0.9] map[connection_creation_rate:4]
[type users default] map[consumer_byte_rate:1e+09]
[type users name CN=jörg o'x, O=a%b] map[producer_byte_rate:9 request_percentage:12.5]
[type users name alice type clients name we are b] map[producer_byte_rate:5]
[type users name only type clients default] map[producer_byte_rate:6]
map[log.cleanup.policy:compact,delete] map[log.cleaner.threads:2]`
	if text := strings.Join(got, "\n"); text != want {
		t.Error(text)
	}
}

func TestDescribedUserKeepsItsPassword(t *testing.T) {
	users, err := ReadDescribedUsers(describedKeys)
	if err != nil {
		t.Fatal(err)
	}
	got := users[controller.ScramUser{Name: "CN=jörg o'x, O=a%b", Mechanism: security.ScramSHA256}]
	want, err := security.NewScramCredential(security.ScramSHA256, config.NewSecret("p"), got.Salt, got.Iterations)
	if err != nil || !got.StoredKey.Equal(want.StoredKey) || !got.ServerKey.Equal(want.ServerKey) {
		t.Errorf("the keys are not those of the password: %v", err)
	}
}

func TestUnparsedToolOutputIsAnError(t *testing.T) {
	for sample, add := range map[string]func(*Metadata, string) error{listedACLs: (*Metadata).AddListedACLs, describedConfigs: (*Metadata).AddDescribedConfigs} {
		bad := []string{"", "\n", sample + sample, sample + "Error while executing the command\n", describedByBroker}
		for _, pair := range [][2]string{{"ö", "?"}, {"ö", "\xf6"}, {"ö", "\ufffd"}, {"DENY", "MAYBE"}, {"key=fp5s", "key="}, {"=4096,", "=40,"}, {", O=", ",\nO="}} {
			if strings.Contains(sample, pair[0]) {
				bad = append(bad, strings.Replace(sample, pair[0], pair[1], 1))
			}
		}
		for size := range len(sample) {
			cut := sample[:size]
			complete := sample == listedACLs && strings.HasSuffix(strings.TrimSpace(cut), ")") && sample[size] != '`' ||
				sample != listedACLs && strings.HasSuffix(cut, "\n")
			if !complete {
				bad = append(bad, cut)
			}
		}
		for _, text := range bad {
			err := add(NewMetadata(), text)
			if !errors.Is(err, ErrDamaged) || strings.Contains(err.Error(), "lrYh") {
				t.Errorf("%q: want an error without keys, got %v", text, err)
			}
		}
	}
}

func TestImageReportsEveryUnsupportedEntry(t *testing.T) {
	img, err := describedImage(strings.Replace(described, "retention.ms=5", "segment.bytes=20000,vendor.x=1", 1),
		strings.ReplaceAll(listedACLs, "User:alice", "alice"),
		describedConfigs+"  ssl.key.password=null sensitive=true synonyms={}\nQuota configs for ip 'localhost' are connection_creation_rate=4.0\n")
	if img == nil || !errors.Is(err, ErrUnsupported) || strings.Count(err.Error(), ErrUnsupported.Error()) != 6 {
		t.Errorf("want an image and six errors, got %v", err)
	}
}

func TestMissingTopicIDNamesTheSetting(t *testing.T) {
	for _, id := range []string{"", "TopicId: AAAAAAAAAAAAAAAAAAAAAA\t"} {
		_, err := ReadDescribedTopics(strings.Replace(described, "TopicId: AAAAAAAAAAAAAAAAAAAAAg\t", id, 1))
		if !strings.Contains(fmt.Sprint(err), "inter.broker.protocol.version") {
			t.Errorf("%q: %v", id, err)
		}
	}
}
