package disk

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/migration/kafkaimport"
)

// dryRun makes the checks of an import, and previews the node that would start. It holds no lock, so Kafka can run and restart meanwhile.
func (im *importer) dryRun() {
	im.running = slices.ContainsFunc(im.all(), im.isLocked)
	if im.running {
		im.note("the directories are in use: sizes are approximate, and the ends of the logs are checked by the import itself")
	}
	im.check()
	image := cmp.Or(im.image, controller.NewImage())
	c := config.Preview(im.config, nil, false)
	ignored := c.SetDynamic(config.Dynamic{
		Cluster: image.Config(controller.BrokerConfig, ""), Broker: image.Config(controller.BrokerConfig, strconv.Itoa(int(im.node))),
	})
	for _, name := range ignored {
		im.note("the dynamic broker config %s would be ignored, because StreamBus does not accept it: change or delete it in Kafka", name)
	}
	im.object(config.CheckStoredDynamic(c))
	if im.o.CheckConfig != nil {
		im.object(im.o.CheckConfig(c))
	}
	im.summary.Differences = append(im.kafkaConfig.differences(c), kafkaimport.Differences(im.describeSource(image, c), c)...)
}

func (im *importer) isLocked(dir string) bool {
	path := filepath.Join(dir, lockFile)
	if !exists(im.fs, path) {
		return false
	}
	lock, err := im.fs.LockFcntl(path)
	if err == nil {
		_ = lock.Close()
	} else if !errors.Is(err, syscall.EAGAIN) {
		im.object(err)
	}
	return err != nil
}

// deletedMeanwhile reports whether an error comes from a file that the running Kafka has removed since it was listed.
func (im *importer) deletedMeanwhile(err error) bool {
	return im.running && errors.Is(err, fs.ErrNotExist)
}

func (im *importer) describeSource(image *controller.Image, c *config.Config) kafkaimport.Source {
	const firstOfKafka4 = 22 // metadata.version 4.0-IV0
	s := kafkaimport.Source{Broker: map[string]string{}, Topics: map[string]map[string]string{}}
	s.BeforeKafka4 = im.image != nil && image.Features()[controller.MetadataVersion] < firstOfKafka4
	for _, name := range im.o.UnknownProperties {
		s.Broker[name] = ""
	}
	for _, e := range c.Entries() {
		if e.Origin != config.OriginDefault {
			s.Broker[e.Name] = e.Value
		}
	}
	maps.Copy(s.Broker, c.Dynamic().Cluster)
	maps.Copy(s.Broker, c.Dynamic().Broker)
	for t := range image.Topics() {
		s.Topics[t.Name] = image.Config(controller.TopicConfig, t.Name)
	}
	for a := range image.Rules().All() {
		s.ACLs = append(s.ACLs, *a)
	}
	for _, dir := range im.dirs {
		took, err := SyncTime(im.env, dir)
		if err != nil {
			im.object(fmt.Errorf("measure the sync time: %w", err))
		}
		s.SyncTime = max(s.SyncTime, took)
	}
	return s
}
