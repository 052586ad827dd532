package clustertest

import (
	"fmt"
	"maps"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/kafkaimport/disk"
	kafka "github.com/streambus/streambus/migration/kafkaimport/kafkatest"
	"github.com/streambus/streambus/partition"
)

// importedDisk returns the imported disk of a Kafka node. Node 1 is a controller. Of the brokers 2 to 4, the last one
// was behind: it has an older epoch, and an unacknowledged record.
func importedDisk(t *testing.T, id int32) (*env.FaultFS, []string) {
	t.Helper()
	all, settings := []int32{4, 2, 3}, []string{"log.dirs=/kafka", fmt.Sprint("node.id=", id), "process.roles=broker"}
	topic, second := kafka.Topic("orders", 5, all, all[1:]), kafka.Batch(1, 4, -1, []byte("two"))
	if id == 4 {
		topic, second = kafka.Topic("orders", 3, all, all), kafka.Batch(1, 3, -1, []byte("lost"))
	}
	files := kafka.Files{}
	files.AddDirectory("/kafka", id)
	files.AddMetadata("/kafka", append(topic, kafka.Feature("metadata.version", 21), kafka.Broker(2, 2, "/kafka"), kafka.Broker(3, 3, "/kafka"), kafka.Broker(4, 4, "/kafka"))...)
	if id == 1 {
		settings[2] = "process.roles=controller"
	} else {
		files.AddSegment("/kafka/orders-0", kafka.Batch(0, 3, -1, []byte("one")), second)
		files["/kafka/orders-0/leader-epoch-checkpoint"] = fmt.Appendf(nil, "0\n2\n3 0\n%d 1\n", second.PartitionLeaderEpoch())
	}
	e, f := bubble.Env(t), env.NewFaultFS(env.NewMem())
	e.FS = f
	cfg, _, err := config.Load(config.Sources{Set: settings})
	if err == nil {
		err = files.Write(f)
	}
	if err == nil {
		_, err = disk.LayoutOf(e, cfg).Import(disk.ImportOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	return f, settings
}

func TestImportRollbackRequiresAllNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var nodes [5]*Node
		var disks [5]*env.FaultFS
		var settings [5][]string
		for id := int32(1); id <= 4; id++ {
			if disks[id], settings[id] = importedDisk(t, id); id > 1 {
				settings[id] = append(settings[id], "controller.quorum.bootstrap.servers="+clusterAddr(t, nodes[1]))
			}
			nodes[id] = startNode(t, disks[id], settings[id]...)
		}
		c := client(t, nodes[2])
		goBack := func(want string) {
			t.Helper()
			_, err := operations.ImportBack(t.Context(), target(t, nodes[2]), operations.ImportBackOptions{Confirm: func() error { return nil }})
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Fatalf("want %s, got %v", want, err)
			}
		}
		restart := func(id int, meanwhile func()) {
			stopNode(t, nodes[id])
			meanwhile()
			nodes[id] = startNode(t, disks[id], settings[id]...)
			await(t, "three brokers", nodes[1:], func(img *controller.Image) bool { return img.Active(2) && img.Active(3) && img.Active(4) })
		}
		produce(t, c, "orders", "three")
		restart(4, func() { goBack("node 4: it is down") })

		disks[3].Set(env.FaultHooks{Create: func(name string) error { return map[bool]error{true: syscall.ENOSPC}[strings.Contains(name, "/back/")] }})
		goBack("node 3: orders-0: no space left on device. Nothing was written to Kafka")
		disks[3].Set(env.FaultHooks{})
		produce(t, c, "orders", "four")

		// Set the state that a killed command leaves behind.
		if _, err := kadm.NewClient(c).AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: "import.back.step", Value: kadm.StringPtr(operations.BackStage)}}); err != nil {
			t.Fatal(err)
		}
		restart(3, func() {})
		await(t, "the leader refuses writes", nodes[1:2], func(img *controller.Image) bool {
			p := partitionOf(img, "orders")
			if p.Leader < 0 {
				return false
			}
			here, err := nodes[p.Leader].Partitions.Partition(kafkaproto.TopicPartition{Topic: kafka.ID("orders")})
			if err == nil {
				_, _, err = here.AppendRecords(partition.CoordinatorAppend{Records: kafka.Batch(0, 0, -1, nil), Epoch: p.LeaderEpoch, Written: func(error) {}})
			}
			return strings.Contains(fmt.Sprint(err), "import back")
		})

		for _, n := range nodes[2:] {
			go func() { // as the end of its process would
				_ = n.Wait()
				n.Server.Close()
			}()
		}
		goBack("<nil>")
		ended := make(chan error, 1)
		go func() { ended <- nodes[1].Wait() }()
		select {
		case <-ended:
		case <-time.After(time.Minute):
			t.Error("the controller does not end")
		}
		for id := 2; id <= 4; id++ {
			got, stored := map[kafkaproto.Offset]string{}, segmentsOf(disks[id])
			if collect(t, stored, got); !maps.Equal(got, map[kafkaproto.Offset]string{0: "one", 1: "two", 2: "three", 3: "four"}) || string(stored) != string(segmentsOf(disks[2])) {
				t.Errorf("Kafka's node %d has %v: %x", id, got, stored)
			}
			stopNode(t, nodes[id])
		}
	})
}

func segmentsOf(f env.FS) (all []byte) {
	names, _ := f.List("/kafka/orders-0")
	for _, name := range names {
		if data, _ := f.ReadFile("/kafka/orders-0/" + name); strings.HasSuffix(name, ".log") {
			all = append(all, data...)
		}
	}
	return all
}
