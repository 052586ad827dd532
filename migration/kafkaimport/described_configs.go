package kafkaimport

import (
	"cmp"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
)

// The lines of `kafka-configs --describe`. Only --zookeeper prints SCRAM keys, and since Kafka 3.0 only --bootstrap-server prints the
// quotas of client ids and addresses, so a file has both styles.
var (
	describedClient = regexp.MustCompile(`^(?:Configs|Quota configs|SCRAM credential configs) for (.+) are(?: (.*))?$`)
	describedEntity = regexp.MustCompile(`^(?:(user-principal '(.+?)'|(?:the )?default user-principal)(?:, |$))?` +
		`(client-id '(.+)'|(?:the )?default client-id)?(ips? '(.+)'|(?:the )?default ips?)?$`)
	describedScram = regexp.MustCompile(`^(SCRAM-SHA-\d+)=(?:salt=([^,]+),stored_key=([^,]+),server_key=([^,]+),)?iterations=(\d+)(?:, ?|$)`)
	describedQuota = regexp.MustCompile(`^([a-z_]+)=([-+.\dEe]+)(?:, ?|$)`)

	describedBroker       = regexp.MustCompile(`^(?:Dynamic configs for broker (\d+)|Default configs for brokers in the cluster) are:$`)
	describedBrokerConfig = regexp.MustCompile(`^([^\s=]+)=(.*) sensitive=(true|false) synonyms=\{.*\}$`)
)

var errConfigsLine = errors.New("unexpected line: save only the standard output of kafka-configs --describe, " +
	"for users, clients, ips and (with --bootstrap-server) brokers")

// ReadDescribedUsers returns the SCRAM credentials in the output of `kafka-configs --zookeeper HOST --describe --entity-type users`.
// The error is ErrDamaged.
func ReadDescribedUsers(text string) (map[controller.ScramUser]security.ScramCredential, error) {
	m := NewMetadata()
	err := m.AddDescribedConfigs(text)
	if err != nil {
		return nil, err
	}
	return m.Users(), nil
}

// AddDescribedConfigs adds the SCRAM credentials, quotas and dynamic broker configs in the concatenated outputs of
// `kafka-configs --describe`. The error is ErrDamaged. Image reports the entries that are well-formed but unsupported.
func (m *Metadata) AddDescribedConfigs(text string) error {
	p := &configsParser{m: m, hasKeys: map[controller.ScramUser]bool{}}
	err := forEachLine(text, p.parseLine)
	if err != nil {
		return err
	}
	if p.lines == 0 || !strings.HasSuffix(text, "\n") { // a truncated number is still a number
		return damaged("the output of kafka-configs --describe is empty, or its last line is incomplete: save it again")
	}
	for _, user := range p.listed {
		decoded := controller.ScramUser{Name: decodeZooKeeperName(user.Name), Mechanism: user.Mechanism}
		if !p.hasKeys[user] && !p.hasKeys[decoded] {
			return damaged("the %v keys of user %q are missing: add the output of kafka-configs --zookeeper HOST --describe --entity-type users", user.Mechanism, user.Name)
		}
	}
	return nil
}

var percentEscape = regexp.MustCompile(`%[0-9A-F]{2}`)

// decodeZooKeeperName reverses the encoding of user names in ZooKeeper's paths, in which brokers also list them.
func decodeZooKeeperName(name string) string {
	return percentEscape.ReplaceAllStringFunc(name, func(escape string) string {
		b, _ := hex.DecodeString(escape[1:])
		return string(b)
	})
}

type configsParser struct {
	m       *Metadata
	lines   int
	broker  *controller.ConfigResource // of the current heading
	hasKeys map[controller.ScramUser]bool
	listed  []controller.ScramUser // without keys
}

func (p *configsParser) parseLine(line string) error {
	p.lines++
	if match := describedBroker.FindStringSubmatch(line); match != nil {
		p.broker = &controller.ConfigResource{Kind: controller.BrokerConfig, Name: match[1]}
		p.m.configs[*p.broker] = map[string]string{}
		return nil
	}
	if match := describedBrokerConfig.FindStringSubmatch(line); match != nil && p.broker != nil {
		if match[3] == "true" {
			p.m.rejected = append(p.m.rejected, unsupported(fmt.Sprintf("the secret dynamic config %s of broker %s", match[1], cmp.Or(p.broker.Name, "defaults")),
				"Kafka does not print its value, so set it in server.properties and remove its line from the file"))
		} else {
			p.m.configs[*p.broker][match[1]] = match[2]
		}
		return nil
	}
	p.broker = nil
	if match := describedClient.FindStringSubmatch(line); match != nil {
		return p.parseClient(match[1], match[2])
	}
	return errConfigsLine
}

func (p *configsParser) parseClient(entityText, values string) error {
	parts := describedEntity.FindStringSubmatch(entityText)
	if parts == nil {
		return errConfigsLine
	}
	name := func(i int) security.QuotaName { return security.QuotaName{Given: parts[i] != "", Name: parts[i+1]} }
	entity := security.QuotaEntity{User: name(1), ClientID: name(3), IP: name(5)}
	err := checkPrintedNames(entity.User.Name, entity.ClientID.Name)
	for values != "" && err == nil {
		scram := describedScram.FindStringSubmatch(values)
		quota := describedQuota.FindStringSubmatch(values)
		switch {
		case scram != nil && entity.User.Name != "" && !entity.ClientID.Given:
			err = p.addCredential(entity.User.Name, scram)
			values = values[len(scram[0]):]
		case quota != nil:
			err = p.addQuota(entity, entityText, quota[1], quota[2])
			values = values[len(quota[0]):]
		default:
			err = errConfigsLine
		}
	}
	return err
}

var scramKeySizes = map[security.ScramMechanism]int{security.ScramSHA256: sha256.Size, security.ScramSHA512: sha512.Size}

func (p *configsParser) addCredential(name string, match []string) error {
	mechanism, known := security.ScramMechanismNamed(match[1])
	user := controller.ScramUser{Name: name, Mechanism: mechanism}
	if known && match[2] == "" {
		p.listed = append(p.listed, user)
		return nil
	}
	salt, saltErr := base64.StdEncoding.DecodeString(match[2])
	stored, storedErr := base64.StdEncoding.DecodeString(match[3])
	server, serverErr := base64.StdEncoding.DecodeString(match[4])
	iterations, iterationsErr := strconv.ParseInt(match[5], 10, 32)
	switch {
	case !known, cmp.Or(saltErr, storedErr, serverErr, iterationsErr) != nil, iterations < security.MinScramIterations,
		len(stored) != scramKeySizes[mechanism], len(server) != len(stored):
		return fmt.Errorf("the %s credential of user %q is invalid: save the output again, or set the password again in Kafka", match[1], name)
	case p.hasKeys[user]: // an earlier output could also have users that were deleted since
		return fmt.Errorf("user %q is listed twice: save the output to a new file", name)
	}
	p.hasKeys[user] = true
	p.m.security = append(p.m.security, &controller.ScramSet{User: user, Credential: security.ScramCredential{
		Salt: salt, StoredKey: config.NewSecret(string(stored)), ServerKey: config.NewSecret(string(server)), Iterations: int32(iterations),
	}})
	return nil
}

func (p *configsParser) addQuota(entity security.QuotaEntity, entityText, name, text string) error {
	value, err := strconv.ParseFloat(text, 64)
	if err != nil || entity.Validate() != nil {
		return errConfigsLine
	}
	_, err = security.ValidateQuota(entity, name, value)
	if err == nil && entity.IP.Name != "" {
		_, err = netip.ParseAddr(entity.IP.Name)
	}
	if err != nil {
		p.m.rejected = append(p.m.rejected, unsupported(fmt.Sprintf("the quota %s of %s (%v)", name, entityText, err), changeInKafka))
	} else {
		p.m.security = append(p.m.security, &controller.QuotaChanged{Entity: entity, Name: name, Value: value})
	}
	return nil
}
