package nodes

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/streambus/streambus/deploy/operator/internal/cluster"
	"github.com/streambus/streambus/deploy/operator/internal/connection"
	"github.com/streambus/streambus/deploy/operator/internal/plan"
)

var listening = regexp.MustCompile(`listener=PLAINTEXT address=(\S+)`)

// startBroker runs the binary of `make build`, and returns its address once it is ready.
func startBroker(t *testing.T, node int, dir string, args ...string) (address string, stop func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	cmd := exec.CommandContext(ctx, cmp.Or(os.Getenv("STREAMBUS_BIN"), "../../../../bin/streambus"), append([]string{"serve", "--node-id", fmt.Sprint(node),
		"--data-dir", dir, "--listen", "127.0.0.1:0", "--cluster-listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"}, args...)...)
	output, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		cancel()
		t.Fatal(err)
	}
	ready, closed := make(chan string, 1), make(chan struct{})
	go func() {
		defer close(closed)
		bound := ""
		for lines := bufio.NewScanner(output); lines.Scan(); {
			t.Logf("node %d: %s", node, lines.Text())
			if match := listening.FindStringSubmatch(lines.Text()); match != nil {
				bound = match[1]
			} else if strings.Contains(lines.Text(), " msg=ready ") {
				ready <- bound
			}
		}
	}()
	stop = sync.OnceFunc(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		<-closed
		_ = cmd.Wait()
		cancel()
	})
	t.Cleanup(stop)
	select {
	case address = <-ready:
	case <-closed:
		t.Fatalf("node %d exited", node)
	}
	return address, stop
}

// eventually reconciles until the check returns nothing to wait for.
func (f *fixture) eventually(check func() (waitingFor string)) {
	f.t.Helper()
	for deadline := time.Now().Add(3 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
		f.must(f.reconcile(f.t.Context()))
		waitingFor := check()
		if waitingFor == "" {
			return
		}
		if time.Now().After(deadline) {
			f.t.Fatal(waitingFor)
		}
	}
}

func (f *fixture) await(condition string, reason plan.Reason, message string) {
	f.t.Helper()
	f.eventually(func() string {
		s, err := f.readService(f.t.Context())
		f.must(err)
		if c := meta.FindStatusCondition(s.service.Status.Conditions, condition); c.Reason != string(reason) || !strings.Contains(c.Message, message) {
			return fmt.Sprintf("got %+v, want %s: %s", c, reason, message)
		}
		return ""
	})
}

func (f *fixture) setReplicas(replicas int32) {
	var set appsv1.StatefulSet
	f.must(f.get(f.t.Context(), f.Name, &set))
	set.Spec.Replicas = &replicas
	f.must(f.Client.Update(f.t.Context(), &set))
}

func (f *fixture) setSettings(value settings) {
	s, err := f.readService(f.t.Context())
	f.must(err)
	f.must(f.annotate(f.t.Context(), s.service, settingsAnnotation, &value))
}

// Only Kubernetes is simulated here, so this covers package cluster.
func TestScalingWithRealBrokers(t *testing.T) {
	ctx, volume := t.Context(), t.TempDir()
	address, _ := startBroker(t, 0, t.TempDir())
	kafka, err := connection.Settings{Bootstrap: address}.Open()
	f := newFixture(t, "{}", statefulSet("sb", 0, 1, "new")...)
	f.must(err)
	defer kafka.Close()
	f.Cluster = cluster.New(kafka)
	_, err = kadm.NewClient(kafka).CreateTopic(ctx, 6, 1, nil, "orders")
	f.must(err)
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	quorum, err := req.RequestWith(ctx, kafka)
	f.must(err)
	join := quorum.Nodes[0].Listeners[0]
	expectCluster := func(want string) {
		t.Helper()
		f.eventually(func() string {
			s := &plan.Snapshot{State: plan.State{Balance: true}}
			if err := f.Cluster.Observe(ctx, s, false); err != nil {
				return err.Error()
			}
			c := s.Cluster
			if got := fmt.Sprintf("replicas %v, observers %v, drained %v", c.Replicas, c.Observers, c.Drained); got != want {
				return fmt.Sprintf("got %s, want %s", got, want)
			}
			return ""
		})
	}
	f.await(scaled, plan.Done, "is 1")

	for range 2 { // the second time with the removed node's volume
		_, stop := startBroker(t, 1, volume, "--join", fmt.Sprintf("%s:%d", join.Host, join.Port), "--set", "process.roles=broker")
		f.setReplicas(2)
		f.must(f.Client.Create(ctx, readyPod("sb", 1, "new")))
		f.await(scaled, plan.Done, "is 2")
		expectCluster("replicas map[0:3 1:3], observers [1], drained []")

		f.must(f.Client.Update(ctx, readyPod("sb", 1, "old")))
		f.await(rolledOut, plan.RestartUnsafe, "operator.acceptDowntime")
		f.setSettings(settings{AcceptDowntime: true})
		f.await(rolledOut, plan.Restarting, "sb-1")
		if events := f.events(plan.DowntimeAccepted); len(events) == 0 || !strings.Contains(events[0].Message, "orders") {
			t.Errorf("the accepted downtime has the events %v", events)
		}
		f.setSettings(settings{})
		f.must(f.Client.Create(ctx, readyPod("sb", 1, "new")))

		f.must(f.setRequest(ctx, &plan.Request{ID: fmt.Sprint(len(f.events(plan.Drained))), From: 2, To: 1}))
		f.await(scaled, plan.Drained, "")
		f.must(f.Prepare(ctx, 1, "", io.Discard))
		expectCluster("replicas map[0:6 1:0], observers [1], drained [1]")
		f.setReplicas(1)
		stop()
		f.must(f.Client.Delete(ctx, readyPod("sb", 1, "new")))
		f.await(scaled, plan.Done, "is 1")
		expectCluster("replicas map[0:6], observers [], drained []")
	}
}
