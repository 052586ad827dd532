package clustertest

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	pemcodec "encoding/pem"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/admin/operations/doctor"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/diagnosis"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
)

func (c *healthCluster) reassign(topic string, replicas ...int32) {
	c.t.Helper()
	var req kadm.AlterPartitionAssignmentsReq
	req.Assign(topic, 0, replicas)
	resp, err := adminOf(c.t, c.nodes[1]).AlterPartitionAssignments(c.t.Context(), req)
	if err := errors.Join(err, resp.Error()); err != nil {
		c.t.Fatal(err)
	}
}

func TestHealthOfStoppedBroker(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c, o := startHealthCluster(t)
		o.must("POST /v1/topics", `{"topic":"single","replicaAssignment":"3"}`)
		o.must("POST /v1/topics", `{"topic":"strict","replicaAssignment":"1:3","configs":{"min.insync.replicas":"2"}}`)
		o.must("POST /v1/topics", `{"topic":"moved","replicaAssignment":"1:2"}`)
		o.finds("single_replica topic single")
		o.probes("/restartz", false, "no_redundancy")
		o.probes("/restartz?ignore=no_redundancy", true, "ok")
		o.expect("GET /restartz?ignore=nonsense", "", 400, "unknown check")
		o.expect("GET /v1/nodes/9/restart-check", "", 404, "not in the cluster")

		stopNode(t, c.nodes[3])
		c.reassign("moved", 1, 3)
		o.finds("quorum_degraded node 3", "not_checked node 3", "partition_offline single:0", "under_min_isr strict:0",
			"under_replicated strict:0", "reassignment_stalled moved:0")
		o.probes("/restartz?ignore=no_redundancy", false, "would_lose_quorum")

		c.start(3)
		c.reassign("single", 3, 2)
		o.clears("single_replica")

		o.must("POST /v1/nodes/3/drain", `{}`)
		o.await("an empty broker", func(r *health.Report) bool { return r.Nodes[2].Drain == "replicas" && r.Nodes[2].Replicas == 0 })
	})
}

// A frozen broker stays in the ISR until its session expires.
func TestHealthOfFrozenNode(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c, o := startHealthCluster(t)
		o.must("POST /v1/topics", `{"topic":"orders","replicaAssignment":"1:2:3","configs":{"min.insync.replicas":"2"}}`)
		c.firewall.rules.Store(c.nodes[3].Quorum().Site().Address, true)
		o.finds("node_unreachable node 3")
		o.probes("/restartz", false, "would_lose_min_isr")
		c.firewall.rules.Clear()
		o.clears()
		o.probes("/restartz", true, "ok")
	})
}

func TestHealthOfStalledReplica(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c, o := startHealthCluster(t, "replica.lag.time.max.ms=600")
		o.must("POST /v1/topics", `{"topic":"orders","replicaAssignment":"1:3"}`)
		o.must("POST /v1/topics", `{"topic":"moved","replicaAssignment":"1"}`)
		stopNode(t, c.nodes[3])
		c.firewall.rules.Store(c.nodes[1].Addr(), false)
		c.start(3)
		c.reassign("moved", 1, 3)
		o.finds("replica_stalled orders:0 on node 3", "reassignment_stalled broker 3 is not catching up")
		third := onCallAt(t, c.nodes[3])
		third.probes("/readyz", true, "ok")
		third.probes("/readyz?caught-up", false, "1 replicas are not in sync")
		third.probes("/restartz", false, "not_caught_up")
		c.firewall.rules.Clear()
		o.clears()
		third.probes("/readyz?caught-up", true, "ok")
	})
}

func TestHealthOfFullDisk(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		disk := env.NewMem()
		n, o := startOnCall(t, disk, "log.retention.check.interval.ms=100")
		o.must("POST /v1/topics/orders/records", "hello")
		o.clears()
		disk.SetUsage(50<<30, 1<<40)
		o.finds("disk_filling data on node 1")
		disk.SetUsage(1<<20, 1<<40)
		o.finds("disk_full data on node 1")
		o.expect("GET /", "", 200, "<b>Critical</b>")
		o.expect("GET /brokers/1", "", 200, `data-check="disk_full"`)
		o.expect("GET /v1/cluster?details=true", "", 200, `"disk":"full"`)
		o.probes("/metrics", true, `streambus_cluster_health_findings{check="disk_full",severity="critical"} 1`)

		report, err := doctor.Run(t.Context(), doctor.Options{Bootstrap: []string{n.Addr()}, Timeout: time.Minute, Dial: bubble.Dialer(t)})
		o.check(err)
		if report.Healthy() || !strings.Contains(fmt.Sprint(report.Findings), "disk_full") {
			t.Errorf("doctor: %v", report.Findings)
		}
		options := cli.NewProduceOptions("orders")
		options.Timeout = time.Second
		testwait.Until(t, "produce names the disk", func() bool {
			summary, err := cli.Produce(t.Context(), o.target, options, strings.NewReader("x\n"))
			o.check(err)
			return strings.Contains(fmt.Sprint(summary.Errors), "disk is full")
		})
		disk.SetUsage(1<<40, 1<<40)
		o.clears()
	})
}

func TestHealthOfFailedDisk(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		mem := env.NewMem()
		disk := env.NewFaultFS(mem)
		n, o := startOnCall(t, disk, twoDirs)
		inOther := spread(t, n, "orders")
		failOther(disk)
		testwait.Until(t, "the directory fails", func() bool { return produceTo(t, n, "orders", inOther[0], "x") != nil && n.countOffline(t) == 1 })
		o.finds("disk_failed other on node 1", "partition_offline its log directory has failed")
		stopNode(t, n)
		_, o = startOnCall(t, mem.CrashClone(vfs.CrashCloneCfg{}), twoDirs)
		o.clears()
	})
}

func TestHealthOfMissingDirectory(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		fs := env.NewMem()
		other := spreadAndStop(t, fs)
		if err := fs.Rename("other", "away"); err != nil {
			t.Fatal(err)
		}
		n, o := startOnCall(t, fs, twoDirs)
		o.finds(fmt.Sprintf("partition_offline orders:%d: replicas [1], waits for broker 1; broker 1 cannot serve it: its log is missing", other[0]))
		o.finds("disk_failed other/replaced")
		stopNode(t, n)
		o.check(fs.RemoveAll("other"))
		o.check(fs.Rename("away", "other"))
		_, o = startOnCall(t, fs, twoDirs)
		o.clears()
	})
}

func TestHealthOfHangingTransaction(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, o := startOnCall(t, env.NewMem(), "transaction.partition.verification.enable=false", "transaction.max.timeout.ms=100")
		createOrders(t, n)
		var batch kmsg.RecordBatch
		o.check(batch.ReadFrom(rawBatch("no coordinator knows this transaction")))
		batch.Attributes = 0x10
		batch.ProducerID = 77
		batch.ProducerEpoch = 0
		batch.FirstSequence = 0
		batch.CRC = int32(crc32.Checksum(batch.AppendTo(nil)[21:], crc32.MakeTable(crc32.Castagnoli)))
		req := kmsg.NewPtrProduceRequest()
		req.TransactionID = text("lost")
		req.Topics = []kmsg.ProduceRequestTopic{{Topic: "orders", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch.AppendTo(nil)}}}}
		resp, err := req.RequestWith(t.Context(), client(t, n, kgo.MaxVersions(kversion.V3_5_0())))
		o.check(err)
		o.check(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
		o.finds("transaction_hanging orders:0 on node 1: open at offset 0")
		o.must("POST /v1/transactions:abort", `{"topic":"orders","partition":0,"startOffset":0}`)
		o.clears()
	})
}

// fallBehind gives the group billing an unread record that is an hour old.
func (o onCall) fallBehind(c *kgo.Client) {
	o.must("POST /v1/topics", `{"topic":"orders"}`)
	o.check(c.ProduceSync(o.t.Context(), &kgo.Record{Topic: "orders", Timestamp: time.Now().Add(-time.Hour)}).FirstErr())
	o.check(commit(o.t.Context(), kadm.NewClient(c), "billing", 0))
}

func TestHealthOfLaggingGroup(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, o := startOnCall(t, env.NewMem(), "group.initial.rebalance.delay.ms=0")
		o.fallBehind(client(t, n))
		o.finds("group_inactive billing")
		o.probes("/v1/groups?orderBy=-lag", true, `"members":0,"lag":1`)
		o.probes("/v1/topics?orderBy=-sizeBytes", true, `"sizeBytes":68,"retentionMs":604800000,"retentionBytes":-1,"cleanupPolicy":"delete"`)
		consumer := client(t, n, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
		o.clears("group_inactive")
		time.Sleep(14 * time.Minute)
		o.clears("group_lagging")
		time.Sleep(time.Minute)
		o.finds("group_lagging billing: stuck")
		o.probes("/v1/health", true, `"healthy":true`)
		o.probes("/v1/health?groups=true", true, `"status":"warning"`)
		if r, err := operations.CheckHealth(t.Context(), o.target, health.Options{Groups: true}); err != nil || r.Healthy {
			t.Errorf("with groups: %+v, %v", r, err)
		}
		o.must("PATCH /v1/configs/group/billing", `{"set":{"lag.objective.ms":"-1"}}`)
		o.clears("group_lagging")
		o.must("PATCH /v1/configs/group/billing", `{"set":{"lag.objective.ms":"60000"}}`)
		o.finds("group_lagging longer than the objective of 1m")
		o.check(consumer.CommitRecords(t.Context(), consumer.PollFetches(t.Context()).Records()...))
		o.clears("group_inactive", "group_lagging")
	})
}

func TestHealthRespectsACLs(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		n, o := startOnCall(t, env.NewMem(), "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin",
			"listeners=SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=SCRAM-SHA-256",
			"cluster.scram.users=SCRAM-SHA-256=[name=admin,password=secret]\nSCRAM-SHA-256=[name=bob,password=secret]")
		passwordFile := filepath.Join(t.TempDir(), "password")
		o.check(os.WriteFile(passwordFile, []byte("secret"), 0o600))
		as := func(user string) (onCall, *kgo.Client) {
			u := onCallAt(t, n)
			u.user = user
			u.password = "secret"
			u.target.SASL = operations.SASL{Mechanism: "SCRAM-SHA-256", User: user, PasswordFile: passwordFile}
			c, err := u.target.Connect(t.Context())
			o.check(err)
			t.Cleanup(c.Close)
			return u, c
		}
		admin, adminClient := as("admin")
		bob, bobClient := as("bob")
		admin.fallBehind(adminClient)
		if _, err := operations.CheckHealth(t.Context(), bob.target, health.Options{}); !errors.Is(err, kerr.ClusterAuthorizationFailed) {
			t.Errorf("without DESCRIBE on the cluster: %v", err)
		}
		admin.must("POST /v1/acls", `{"cluster":true,"allowPrincipals":["bob"],"operations":["describe"]}`)
		bob.await("a finding without names", func(r *health.Report) bool {
			return len(r.Findings) == 1 && r.Findings[0].Check == "group_inactive" && r.Findings[0].Count == 1 && len(r.Findings[0].Objects) == 0
		})
		if err := extension.Health.Do(t.Context(), bobClient, health.Request{Local: true}, &health.NodeStatus{}); !errors.Is(err, kerr.ClusterAuthorizationFailed) {
			t.Errorf("the unfiltered status without CLUSTER_ACTION: %v", err)
		}
		bob.expect("GET /diagnostics/production", "", 403, "DESCRIBE_CONFIGS")
		admin.must("POST /v1/acls", `{"cluster":true,"allowPrincipals":["bob"],"operations":["describe_configs"]}`)
		admin.expectNotReady(": replication factor 1")
		if table := bob.expectNotReady(" not listed"); strings.Contains(table, "- topic ") {
			t.Errorf("the production report names hidden topics: %s", table)
		}
		admin.must("POST /v1/acls", `{"groups":["billing"],"allowPrincipals":["bob"],"operations":["describe"]}`)
		bob.finds("group_inactive billing")
		admin.must("POST /v1/topics", `{"topic":"other"}`)
		consumer, err := admin.target.Connect(t.Context(), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("other"))
		o.check(err)
		t.Cleanup(consumer.Close)
		admin.must("PATCH /v1/configs/group/billing", `{"set":{"lag.objective.ms":"1000"}}`)
		admin.finds("group_lagging 1 unread record")
		bob.await("a finding without counts", func(r *health.Report) bool {
			return len(r.Findings) == 1 && len(r.Findings[0].Objects) == 1 && r.Findings[0].Objects[0].Detail == "stuck"
		})
		var resp diagnosis.Response
		o.check(extension.GroupDiagnosis.Do(t.Context(), bobClient, diagnosis.Request{Groups: []string{"billing", "hidden"}, AllPartitions: true}, &resp))
		d := resp.Diagnoses
		if !d[0].Warning || d[0].Summary != "" || len(d[0].Partitions)+len(d[0].AllPartitions) > 0 || resp.Totals[0].Lag != nil || !strings.Contains(d[1].Summary, "not authorized") {
			t.Errorf("without DESCRIBE on the topic: %+v; on the group: %+v", d[0], d[1])
		}

		admin.must("POST /v1/acls", `{"topics":["orders"],"allowPrincipals":["bob"],"operations":["describe"]}`)
		described, _ := operations.DescribeGroups(t.Context(), bob.target, operations.DescribeGroupsOptions{Groups: []string{"billing"}, View: operations.GroupOffsets})
		if len(described) != 1 || !slices.ContainsFunc(described[0].Partitions, func(p operations.GroupPartition) bool { return p.Topic == "orders" && p.Lag != nil }) {
			t.Errorf("the hidden topic of a member hides the lag of the other: %+v", described)
		}
		for tag, want := range map[uint32]error{kafkaproto.TagUnreadFrom: nil, kafkaproto.TagBacklog: kerr.ClusterAuthorizationFailed} {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Timestamp = -1
			p.UnknownTags.Set(tag, kafkaproto.AppendInt64s(nil, 0, -1))
			req := kmsg.NewPtrListOffsetsRequest()
			req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "orders", Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
			listed, err := req.RequestWith(t.Context(), bobClient.SeedBrokers()[0])
			o.check(err)
			if got := kerr.ErrorForCode(listed.Topics[0].Partitions[0].ErrorCode); !errors.Is(got, want) {
				t.Errorf("tag %d without CLUSTER_ACTION: got %v, want %v", tag, got, want)
			}
		}
	})
}

func TestHealthOfExpiringCertificate(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		disk := env.NewMem()
		issue := func(days int) {
			public, key, keyErr := ed25519.GenerateKey(nil)
			template := &x509.Certificate{DNSNames: []string{"localhost"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(0, 0, days)}
			cert, certErr := x509.CreateCertificate(rand.Reader, template, template, public, key)
			der, derErr := x509.MarshalPKCS8PrivateKey(key)
			file := slices.Concat(pemcodec.EncodeToMemory(&pemcodec.Block{Type: "PRIVATE KEY", Bytes: der}), pemcodec.EncodeToMemory(&pemcodec.Block{Type: "CERTIFICATE", Bytes: cert}))
			if err := errors.Join(keyErr, certErr, derErr, disk.WriteFileAtomic("keys.pem", file)); err != nil {
				t.Fatal(err)
			}
		}
		issue(3)
		n, o := startOnCall(t, disk, "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0", "ssl.keystore.type=PEM", "ssl.keystore.location=keys.pem")
		o.finds("certificate_expiring listener SSL on node 1")
		o.expectNotReady("listener SSL does not match its advertised host 127.0.0.1")
		issue(90)
		n.reloadTLS() // as the periodic check does
		o.clears()
	})
}

func TestHealthOfUnfinishedUpgrade(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		_, o := startOnCall(t, env.NewMem())
		o.must("PATCH /v1/features", `{"levels":["transaction.version=1"],"downgrade":true}`)
		o.finds("upgrade_unfinished transaction.version: level 1")
		o.must("PATCH /v1/features", `{"levels":["transaction.version"]}`)
		o.clears("upgrade_unfinished")
	})
}

func TestHealthOfCompactionBacklog(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		disk := env.NewMem()
		disk.SetUsage(9<<20, 10<<20)
		n, o := startOnCall(t, disk, "log.dirs.reserve.bytes=0", "log.cleaner.backoff.ms=50", "log.cleaner.io.max.bytes.per.second=1000")
		o.must("POST /v1/topics", `{"topic":"table","configs":{"segment.ms":"1","packing.enable":"false"}}`)
		c := client(t, n, kgo.ProducerBatchCompression(kgo.NoCompression()))
		for i := range 8 {
			at := time.Now().Add(time.Duration(i-8) * time.Second)
			o.check(c.ProduceSync(t.Context(), &kgo.Record{Topic: "table", Key: []byte("k"), Value: make([]byte, 256<<10), Timestamp: at}).FirstErr())
		}
		o.must("PATCH /v1/configs/topic/table", `{"set":{"cleanup.policy":"compact"}}`)
		o.finds("compaction_backlog data on node 1")
		o.must("PATCH /v1/configs/broker/1", `{"set":{"log.cleaner.io.max.bytes.per.second":"1000000000"}}`)
		o.clears()
	})
}

// Not in a bubble: its store is a real directory.
func TestHealthOfFailingObjectStore(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for three backup rounds")
	}
	t.Parallel()
	mount := filepath.Join(t.TempDir(), "mount")
	store := t.TempDir()
	failOn(t, os.Symlink(store, mount))
	n, o := startOnCall(t, env.NewMem(), "remote.log.storage.url=file://"+mount, "remote.log.storage.system.enable=true",
		"remote.log.manager.task.retry.backoff.max.ms=500", "backup.enable=true", "backup.omit.credentials=true", "backup.interval.ms=5000")
	o.await("a backup", func(r *health.Report) bool {
		return r.Healthy && !r.Nodes[0].Backup.LastSuccess.IsZero() && r.Nodes[0].Backup.RestorePoint != nil
	})
	o.check(os.Remove(mount))
	o.must("POST /v1/topics", `{"topic":"orders","configs":{"remote.storage.enable":"true","segment.ms":"1"}}`)
	c := client(t, n)
	for _, age := range []time.Duration{time.Minute, 0} {
		o.check(c.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Timestamp: time.Now().Add(-age)}).FirstErr())
	}
	o.finds("upload_failing topic orders on node 1", "backup_late node 1")
	for page, status := range map[string]string{"/backups": ">Failing<", "/tiered-storage": ">Data unavailable<"} {
		testwait.Until(t, page+" shows the failure", func() bool { return strings.Contains(o.must("GET "+page, ""), status) })
	}
	o.check(os.Symlink(store, mount))
	o.clears()
}

// Nodes that may not forward connections to each other are not unreachable.
func TestHealthWithoutClusterSecret(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		controller := startNode(t, env.NewMem(), "node.id=100", "process.roles=controller", "listeners=CONTROLLER://127.0.0.1:0")
		var broker *Node
		for _, id := range []string{"1", "2"} {
			broker = startNode(t, env.NewMem(), append(withTLS(t), "node.id="+id, "process.roles=broker", enforceACLs, "allow.everyone.if.no.acl.found=true",
				"controller.quorum.bootstrap.servers="+clusterAddr(t, controller))...)
		}
		for from, want := range map[*Node]string{broker: "[up up up]", controller: "[unknown unknown up]"} {
			testwait.Until(t, want, func() bool {
				report, err := from.Monitor.Report(t.Context(), health.Options{})
				failOn(t, err)
				var states []health.NodeState
				for _, n := range report.Nodes {
					states = append(states, n.State)
				}
				return fmt.Sprint(states) == want
			})
		}
	})
}

// listenSpy reports the address of the first listener.
type listenSpy struct {
	env.Net
	first chan string
}

func (s listenSpy) Listen(network, address string) (net.Listener, error) {
	l, err := s.Net.Listen(network, address)
	if err == nil {
		select {
		case s.first <- l.Addr().String():
		default:
		}
	}
	return l, err
}

func TestAdminPortRespondsWithoutQuorum(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		seed := clusterAddr(t, startNode(t, env.NewMem()))
		wall := &firewall{Net: bubble.Net(t)}
		wall.rules.Store(seed, false)
		spy := listenSpy{wall, make(chan string, 1)}
		e := bubble.Env(t)
		e.FS = env.NewMem()
		e.Net = spy
		started := make(chan *Node, 1)
		go func() {
			n, err := tryNodeIn(t, e, "node.id=2", "admin.listener=127.0.0.1:0", "controller.quorum.bootstrap.servers="+seed)
			if err != nil {
				t.Error(err)
			}
			started <- n
		}()
		t.Cleanup(func() {
			if n := <-started; n != nil {
				stopNode(t, n)
			}
		})
		o := onCall{apiUser: apiUser{t: t, address: <-spy.first}}
		o.probes("/readyz", false, "starting: waiting for the metadata quorum")
		o.probes("/healthz", true, "starting")
		wall.rules.Clear()
		o.probes("/readyz", true, "ok")
	})
}
