package disk

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/text/textfile"
	"github.com/streambus/streambus/migration/kafkaimport"
)

// noFile, in place of a file name, confirms that there is nothing to import.
const noFile = "none"

// readToolOutputs reads the metadata of a Kafka with ZooKeeper. Unless the topics are unknown, it returns metadata even with an error.
func (im *importer) readToolOutputs() (*kafkaimport.Metadata, error) {
	im.state.LastRun = im.lastRunWithZooKeeper()
	m, err := im.readTopics()
	if err != nil {
		return nil, errors.Join(err, im.readSecurity(kafkaimport.NewMetadata()))
	}
	if len(m.Brokers()) > 1 && im.voters == 0 {
		err = fmt.Errorf("%s lists %d brokers, but this node would bootstrap a single-node cluster: set controller.quorum.voters on all nodes", im.o.Topics, len(m.Brokers()))
	}
	return m, errors.Join(err, im.readSecurity(m))
}

func (im *importer) readTopics() (m *kafkaimport.Metadata, err error) {
	if im.o.Topics == "" {
		return nil, fmt.Errorf("%s belongs to a Kafka with ZooKeeper: pass --topics with the output of kafka-topics --describe", im.dirs[0])
	}
	err = im.parseFile(im.o.Topics, func(text string) (err error) {
		m, err = kafkaimport.ReadDescribedTopics(text)
		return err
	})
	return m, err
}

// readSecurity requires each file whose absence would open the cluster, or lock everyone out.
func (im *importer) readSecurity(m *kafkaimport.Metadata) error {
	var aclsErr, configsErr error
	switch {
	case im.o.ACLs == noFile:
	case im.o.ACLs != "":
		aclsErr = im.parseFile(im.o.ACLs, m.AddListedACLs)
	case im.config.String("authorizer.class.name") != "":
		aclsErr = errors.New("the authorizer's ACLs are in ZooKeeper: pass --acls with the output of kafka-acls --list, or --acls none to start without ACLs")
	}
	switch {
	case im.o.Configs == noFile:
	case im.o.Configs != "":
		configsErr = im.parseFile(im.o.Configs, m.AddDescribedConfigs)
		if configsErr == nil && len(m.Users()) == 0 && im.usesScram() {
			im.note("SCRAM is enabled, but %s has no users: add the output of kafka-configs --zookeeper HOST --describe --entity-type users", im.o.Configs)
		}
	case im.usesScram() && im.config.Secret(initialUsersKey).Reveal() == "":
		configsErr = errors.New("the SCRAM users are in ZooKeeper: pass --configs with the output of kafka-configs --describe, " +
			"--add-scram with a first user, or --configs none to start without users")
	default:
		im.note("the users, quotas and dynamic broker configs in ZooKeeper are skipped: --configs imports them")
	}
	if im.config.IsSet("delegation.token.secret.key") {
		im.note("the delegation tokens in ZooKeeper are skipped: create new ones")
	}
	return errors.Join(aclsErr, configsErr)
}

func (im *importer) usesScram() bool {
	return slices.ContainsFunc(im.config.Entries(), func(e config.Entry) bool {
		return e.Key.Name == "sasl.enabled.mechanisms" && strings.Contains(e.Value, "SCRAM")
	})
}

func (im *importer) parseFile(path string, parse func(text string) error) error {
	text, err := textfile.Read(im.fs.ReadFile, path)
	if err != nil {
		return err
	}
	im.checkAge(path)
	sum := sha256.Sum256(fmt.Append(nil, im.state.Digest, strings.Fields(string(text)))) // a copy may have other line ends
	im.state.Digest = fmt.Sprintf("%x", sum[:8])
	err = parse(string(text))
	if err != nil {
		return fmt.Errorf("%s is %w", path, err)
	}
	return nil
}

// checkAge rejects a file that is probably left from a rehearsal. It could restore revoked passwords, ACLs or a shorter retention.
func (im *importer) checkAge(path string) {
	info, err := im.fs.VFS().Stat(path)
	switch {
	case err != nil:
		im.object(err)
	case !info.Mode().IsRegular() || time.Unix(im.state.LastRun, 0).Sub(info.ModTime()) <= time.Hour:
	case im.running:
		im.note("%s is more than an hour old: save it again just before you stop Kafka, or the import rejects it", path)
	default:
		im.object(fmt.Errorf("%s was saved more than an hour before Kafka stopped: start Kafka and save all files again, "+
			"or touch this one if nothing in it has changed since", path))
	}
}
