package quorum

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
)

// BenchmarkAThousandBrokers measures the process of the active controller, one of three that STREAMBUS_BIN runs, with
// 1,000,000 partitions of three replicas. The brokers are modelled: each registers and sends heartbeats on its own
// connection, and 32 follow the metadata.
func BenchmarkAThousandBrokers(b *testing.B) {
	const brokers, topics, partitions, perRequest, idle = 1000, 10_000, 100, 50, 30 * time.Second
	c := startControllers(b)
	admin := &modelledBroker{c: c, id: 99}
	var running sync.WaitGroup
	b.Cleanup(running.Wait)
	var all []*modelledBroker
	for id := range int32(brokers) {
		m := &modelledBroker{c: c, id: 100 + id}
		m.register()
		all = append(all, m)
	}
	for first := 0; first < topics; first += perRequest {
		var create controller.CreateTopics
		for i := range perRequest {
			create.Topics = append(create.Topics, controller.CreateTopic{Name: fmt.Sprint("topic-", first+i), NumPartitions: partitions, ReplicationFactor: 3})
		}
		admin.submit(create.Randomize(env.System().Rand.Read))
	}
	leader := admin.at
	image := c.snapshot(leader)
	if image.NumPartitions() != topics*partitions {
		b.Fatalf("%d partitions", image.NumPartitions())
	}
	var events atomic.Int64
	for _, m := range all[:treeDegree] {
		in := c.follow(leader, m.id, image.LastIndex())
		running.Go(func() {
			for f, err := readFrame(in); err == nil; f, err = readFrame(in) {
				if f.kind == frameBatch {
					events.Add(int64(len(f.body)))
				}
			}
		})
	}
	time.Sleep(2*snapshotInterval + 5*time.Second) // raft has written its snapshot

	var fencing []time.Duration // before the heartbeats begin, whose cost would count too
	began := c.cpu(leader)
	for _, m := range all[brokers-21:] {
		before := c.cpu(leader)
		admin.submit(controller.FenceBroker{ID: m.id, Epoch: m.epoch})
		time.Sleep(300 * time.Millisecond) // until the followers have it
		fencing = append(fencing, c.cpu(leader)-before)
	}
	b.ReportMetric((c.cpu(leader)-began).Seconds()*1e3/float64(len(fencing)), "mean-fence-cpu-ms")
	slices.Sort(fencing)
	b.ReportMetric(fencing[len(fencing)/2].Seconds()*1e3, "fence-cpu-ms")
	b.ReportMetric(slices.Max(fencing).Seconds()*1e3, "worst-fence-cpu-ms")
	b.ReportMetric(float64(events.Load())/treeDegree/float64(len(fencing)), "fence-B/follower")

	var beats atomic.Int64
	for _, m := range all {
		running.Go(func() {
			for ; b.Context().Err() == nil; time.Sleep(500 * time.Millisecond) {
				m.submit(controller.BrokerHeartbeat{ID: m.id, Epoch: m.epoch})
				beats.Add(1)
			}
		})
		time.Sleep(3 * time.Millisecond)
	}
	time.Sleep(5 * time.Second)
	before := c.cpu(leader)
	beats.Store(0)
	time.Sleep(idle)
	b.ReportMetric(100*(c.cpu(leader)-before).Seconds()/idle.Seconds(), "idle-%core")
	b.ReportMetric(float64(beats.Load())/idle.Seconds(), "heartbeats/s")
	b.ReportMetric(c.peakMemory(leader)/1e6, "peak-MB")
	if admin.submit(controller.CreateTopics{}); admin.at != leader {
		b.Fatal("another controller has become the active one: the machine is too busy")
	}
}

// controllers are processes that have only the controller role.
type controllers struct {
	b         *testing.B
	addresses []string
	pids      []int
}

func startControllers(b *testing.B) *controllers {
	program := os.Getenv("STREAMBUS_BIN")
	if program == "" {
		b.Skip("STREAMBUS_BIN must name the program")
	}
	c := &controllers{b: b}
	var voters []string
	for i := range 3 {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		c.must(err)
		c.addresses, voters = append(c.addresses, l.Addr().String()), append(voters, fmt.Sprintf("%d@%s", i+1, l.Addr()))
		c.must(l.Close())
	}
	for i, address := range c.addresses {
		cmd := exec.Command(program, "serve", "--node-id", fmt.Sprint(i+1), "--data-dir", b.TempDir(), "--quorum", strings.Join(voters, ","),
			"--admin-listen", "127.0.0.1:0", "--set", "process.roles=controller", "--set", "listeners=CONTROLLER://"+address,
			"--set", "broker.session.timeout.ms=3600000")
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if testing.Verbose() {
			cmd.Stderr = os.Stderr
		}
		c.must(cmd.Start())
		c.pids = append(c.pids, cmd.Process.Pid)
		b.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	}
	return c
}

func (c *controllers) must(err error) {
	c.b.Helper()
	if err != nil {
		c.b.Fatal(err)
	}
}

// call connects a node to a controller, until the benchmark ends.
func (c *controllers) call(at int, id int32, purpose byte) (net.Conn, error) {
	s := stream{net: env.System().Net, self: func(string) hello { return hello{NodeID: id} }}
	conn, _, err := s.dialPeer(c.addresses[at], "", purpose, helloTimeout)
	if err == nil {
		context.AfterFunc(c.b.Context(), func() { _ = conn.Close() })
	}
	return conn, err
}

func (c *controllers) follow(at int, id int32, index uint64) net.Conn {
	conn, err := c.call(at, id, purposeFollow)
	c.must(err)
	_, err = conn.Write(frame{id: index, kind: notifyIndex}.bytes())
	c.must(err)
	return conn
}

// snapshot fetches the metadata as a broker does when it starts.
func (c *controllers) snapshot(at int) *controller.Image {
	conn := c.follow(at, 98, 0)
	defer conn.Close()
	in := &io.LimitedReader{R: bufio.NewReader(conn), N: 1 << 40}
	f, err := readFrame(in)
	for err == nil && f.kind == frameView {
		f, err = readFrame(in)
	}
	image, bad := controller.ReadSnapshot(&snapshotChunkReader{in: in, chunk: f.body})
	c.must(errors.Join(err, bad))
	c.b.ReportMetric(float64(1<<40-in.N)/1e6, "snapshot-MB")
	return image
}

// cpu returns the time that all threads of a controller have run.
func (c *controllers) cpu(at int) (sum time.Duration) {
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", c.pids[at]))
	c.must(err)
	for _, file := range files {
		sum += time.Duration(c.numberAfter(file, ""))
	}
	return sum
}

func (c *controllers) peakMemory(at int) float64 {
	return 1024 * c.numberAfter(fmt.Sprintf("/proc/%d/status", c.pids[at]), "VmHWM:")
}

func (c *controllers) numberAfter(file, label string) (n float64) {
	text, err := os.ReadFile(file)
	_, payload, _ := strings.Cut(string(text), label)
	_, bad := fmt.Sscan(payload, &n)
	c.must(errors.Join(err, bad))
	return n
}

// modelledBroker sends a controller the requests that a broker would.
type modelledBroker struct {
	c     *controllers
	id    int32
	epoch int64
	at    int // the controller that it assumes to be active
	link  *link
}

func (m *modelledBroker) register() {
	rack := fmt.Sprint("rack-", m.id%3)
	c := controller.RegisterBroker{ID: m.id, Incarnation: [16]byte{1}, Rack: &rack, Features: controller.SupportedFeatures()}
	resp, ok := m.submit(c).(controller.RegisterBrokerResult)
	if !ok {
		m.c.b.FailNow()
	}
	m.epoch = resp.Epoch
	m.submit(controller.UnfenceBroker{ID: m.id, Epoch: m.epoch})
}

// submit tries each controller until one responds.
func (m *modelledBroker) submit(c controller.Command) any {
	b := m.c.b
	body, _ := controller.EncodeCommand(nil, c)
	for end := time.Now().Add(time.Minute); time.Now().Before(end); m.at = (m.at + 1) % len(m.c.addresses) {
		if b.Context().Err() != nil {
			return nil
		}
		if m.link == nil {
			conn, err := m.c.call(m.at, m.id, purposeHeartbeat)
			if err != nil {
				time.Sleep(joinBackoff)
				continue
			}
			m.link = newLink(conn)
		}
		f, _, _ := m.link.command(b.Context(), body, nil)
		if _, payload, ok := f.splitIndex(); ok && f.kind == respValue {
			resp, _ := controller.DecodeResult(c, payload)
			return resp
		}
		m.link.close()
		m.link = nil
		time.Sleep(time.Millisecond)
	}
	b.Errorf("no controller carries out %T", c)
	return nil
}
