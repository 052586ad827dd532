package resources

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/yaml"

	"github.com/streambus/streambus/security/nodes"
)

const (
	adminPassword   = "admin-secret"
	clusterSecret   = "the secret of the test's nodes"
	testGracePeriod = time.Hour
	// testTimeout only ends a test that has failed. It is generous, because the machine may be busy.
	testTimeout = 5 * time.Minute
)

var (
	ownTopic     = groupVersions[0].WithKind(topicKind)
	ownUser      = groupVersions[0].WithKind(userKind)
	strimziTopic = groupVersions[1].WithKind(topicKind)
	strimziUser  = groupVersions[1].WithKind(userKind)
	allKinds     = []schema.GroupVersionKind{ownTopic, ownUser, strimziTopic, strimziUser}

	errKilled = errors.New("the operator was killed")
)

// broker is a process of $STREAMBUS_BIN.
type broker struct {
	address   string
	secured   bool
	mutualTLS string // the address that replaces $SSL in the properties
}

func startBroker(t *testing.T, secured bool, properties ...string) broker {
	t.Helper()
	binary := os.Getenv("STREAMBUS_BIN")
	if binary == "" {
		t.Skip("STREAMBUS_BIN is not set: run the tests with make")
	}
	// Another process can take the port between its selection and the broker's start.
	for attempt := 0; ; attempt++ {
		listener := must(net.Listen("tcp", "127.0.0.1:0"))
		second := must(net.Listen("tcp", "127.0.0.1:0"))
		b := broker{listener.Addr().String(), secured, second.Addr().String()}
		second.Close()
		listener.Close()
		log, started := b.start(t, binary, properties)
		if started {
			return b
		} else if attempt == 2 {
			t.Fatalf("the broker did not start:\n%s", log)
		}
	}
}

func (b broker) start(t *testing.T, binary string, properties []string) (log string, started bool) {
	dir := t.TempDir()
	file, id := filepath.Join(dir, "server.properties"), formatTopicID([16]byte([]byte(rand.Text())))
	lines := []string{"log.dirs=" + filepath.Join(dir, "data"), "admin.listener=127.0.0.1:0", "cluster.listener=127.0.0.1:0", "cluster.id=" + id}
	check(os.WriteFile(filepath.Join(dir, "secret"), []byte(clusterSecret), 0o600))
	lines = append(lines, "cluster.secret.file=secret")
	args := []string{"serve", "--config", file}
	if b.secured {
		lines = append(lines, "listeners=SASL_PLAINTEXT://"+b.address, "sasl.enabled.mechanisms=SCRAM-SHA-512", "super.users=User:admin;User:root",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "connection.failed.authentication.delay.ms=0")
		args = append(args, "--add-scram", "SCRAM-SHA-512=[name=admin,password="+adminPassword+"]")
	} else {
		lines = append(lines, "listeners=PLAINTEXT://"+b.address)
	}
	text := strings.NewReplacer("$ADDRESS", b.address, "$SSL", b.mutualTLS).Replace(strings.Join(append(lines, properties...), "\n"))
	check(os.WriteFile(file, []byte(text), 0o600))
	var output bytes.Buffer
	cmd := exec.Command(binary, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &output, &output
	check(cmd.Start())
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(exited)
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-exited
	})
	eventually(t, "the broker's start", func() bool {
		select {
		case <-exited:
			log = output.String()
			return true
		default:
		}
		probe := b.connect(t, "admin", adminPassword, kgo.RequestRetries(0))
		defer probe.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		metadata, err := kadm.NewClient(probe).BrokerMetadata(ctx)
		started = err == nil && metadata.Cluster == id && len(metadata.Brokers) == 1
		return started
	})
	return log, started
}

func (b broker) connect(t *testing.T, user, password string, options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.SeedBrokers(b.address), kgo.MetadataMinAge(10*time.Millisecond), kgo.RequestTimeoutOverhead(testTimeout))
	if b.secured && user != "" {
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism()))
	}
	c := must(kgo.NewClient(options...))
	t.Cleanup(c.Close)
	return c
}

// fixture is an operator with a fake Kubernetes. Tests run each reconciliation themselves.
type fixture struct {
	*testing.T
	broker
	options     Options
	api         client.WithWatch
	admin       *kadm.Client
	reconcilers map[string]*reconciler
	created     int64
	clockOffset time.Duration   // of the operator
	terminating map[string]bool // kinds whose CRD is being deleted
	// writes counts the operator's requests that change Kubernetes or Kafka. All from number killAt on fail, unless it is 0.
	writes, killAt atomic.Int64
	secretReads    atomic.Int64           // that bypass the cache
	scramWrite     atomic.Pointer[string] // the last AlterUserScramCredentials request, after its correlation ID
}

func newFixture(t *testing.T, b broker) *fixture {
	f := &fixture{T: t, broker: b, admin: kadm.NewClient(b.connect(t, "admin", adminPassword))}
	f.admin.SetTimeoutMillis(int32(testTimeout.Milliseconds()))
	f.terminating = map[string]bool{}
	f.options = Options{Namespace: "kafka", Cluster: "streambus", StrimziCluster: "my-cluster", DeleteTopics: true, Finalizers: true,
		TopicGracePeriod: testGracePeriod, UserGracePeriod: testGracePeriod}
	scheme := runtime.NewScheme()
	check(corev1.AddToScheme(scheme))
	builder := fake.NewClientBuilder().WithScheme(scheme)
	for _, kind := range allKinds {
		builder.WithStatusSubresource(newObject(kind))
		builder.WithIndex(newObject(kind), targetIndex, func(o client.Object) []string { return f.reconcilers[kind.Kind].indexTarget(o) })
		builder.WithIndex(newObject(kind), secretIndex, indexSecrets)
	}
	f.api = builder.Build()
	f.install(time.Unix(1, 0))
	return f
}

// install replaces the operator and its Service.
func (f *fixture) install(at time.Time) {
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "kafka", Name: "streambus-operator", CreationTimestamp: metav1.NewTime(at)}}
	check(client.IgnoreNotFound(f.api.Delete(f.Context(), service)))
	check(f.api.Create(f.Context(), service))
	f.restart()
}

// sweepAfter runs the deletions that are due after a delay.
func (f *fixture) sweepAfter(delay time.Duration) error {
	f.clockOffset += delay
	defer func() { f.clockOffset -= delay }()
	return errors.Join(f.reconcilers[topicKind].sweep(f.Context()), f.reconcilers[userKind].sweep(f.Context()))
}

func (f *fixture) write(do func() error) error {
	if n, limit := f.writes.Add(1), f.killAt.Load(); limit != 0 && n >= limit {
		return errKilled
	}
	return do()
}

// restart replaces the operator with one that has f.options, and remembers nothing.
func (f *fixture) restart() {
	f.killAt.Store(0)
	api := interceptor.NewClient(f.api, interceptor.Funcs{
		Get: func(ctx context.Context, c client.WithWatch, key client.ObjectKey, o client.Object, opts ...client.GetOption) error {
			if _, ok := o.(*corev1.Secret); ok {
				f.secretReads.Add(1)
			}
			return c.Get(ctx, key, o, opts...)
		},
		Create: func(ctx context.Context, c client.WithWatch, o client.Object, opts ...client.CreateOption) error {
			return f.write(func() error { return c.Create(ctx, o, opts...) })
		},
		Update: func(ctx context.Context, c client.WithWatch, o client.Object, opts ...client.UpdateOption) error {
			return f.write(func() error { return c.Update(ctx, o, opts...) })
		},
		Patch: func(ctx context.Context, c client.WithWatch, o client.Object, p client.Patch, opts ...client.PatchOption) error {
			return f.write(func() error { return c.Patch(ctx, o, p, opts...) })
		},
		Delete: func(ctx context.Context, c client.WithWatch, o client.Object, opts ...client.DeleteOption) error {
			return f.write(func() error { return c.Delete(ctx, o, opts...) })
		},
		SubResourceUpdate: func(ctx context.Context, c client.Client, _ string, o client.Object, opts ...client.SubResourceUpdateOption) error {
			return f.write(func() error { return c.Status().Update(ctx, o, opts...) })
		},
	})
	login := kgo.SASL(nodes.ClientMechanism(func() ([]byte, error) { return []byte(clusterSecret), nil }))
	kafka := &cluster{client: f.connect(f.T, "", "", login, kgo.RequestRetries(0), kgo.Dialer(f.dial))}
	kafka.connectTimeout, kafka.requestTimeout = testTimeout, testTimeout
	served := servedVersions{versions: map[string]bool{groupVersions[0].String(): true, groupVersions[1].String(): true}, terminating: f.terminating}
	f.reconcilers = map[string]*reconciler{}
	for _, name := range []string{topicKind, userKind} {
		c := &reconciler{Options: f.options, cache: f.api, api: api, discovery: served, kafka: kafka, events: &events.FakeRecorder{}}
		c.now = func() time.Time { return time.Now().Add(f.clockOffset) }
		c.setKind(name, allKinds)
		f.reconcilers[name] = c
	}
}

func (f *fixture) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return countingConn{conn, f}, nil
}

// countingConn passes the requests that change the cluster through fixture.write. The client writes one request at a time.
type countingConn struct {
	net.Conn
	f *fixture
}

func (c countingConn) Write(request []byte) (n int, err error) {
	send := func() error {
		n, err = c.Conn.Write(request)
		return err
	}
	switch kmsg.Key(request[5]) {
	case kmsg.AlterUserSCRAMCredentials:
		c.f.scramWrite.Store(new(string(request[12:])))
		fallthrough
	case kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.IncrementalAlterConfigs, kmsg.CreateACLs, kmsg.DeleteACLs, kmsg.AlterClientQuotas:
		err = c.f.write(send)
	default:
		err = send()
	}
	return n, err
}

// put creates a resource or replaces its spec, without reconciling it.
func (f *fixture) put(kind schema.GroupVersionKind, name, spec string) request {
	req := request{kind, name}
	object := newObject(kind)
	check(object.UnmarshalJSON(fmt.Appendf(nil, `{"apiVersion": %q, "kind": %q, "spec": %s}`, kind.GroupVersion(), kind.Kind, must(yaml.YAMLToJSON([]byte(spec))))))
	if f.get(req) != nil {
		f.edit(req, func(o *unstructured.Unstructured) {
			o.Object["spec"] = object.Object["spec"]
			o.SetGeneration(o.GetGeneration() + 1)
		})
		return req
	}
	f.created++
	object.SetNamespace("kafka")
	object.SetName(name)
	object.SetGeneration(1)
	object.SetUID(types.UID(fmt.Sprint(f.created)))
	object.SetCreationTimestamp(metav1.Unix(f.created, 0))
	object.SetLabels(map[string]string{clusterLabel: "streambus"})
	if kind.Group == strimziGroup {
		object.SetLabels(map[string]string{strimziClusterLabel: "my-cluster"})
	}
	check(f.api.Create(f.Context(), object))
	return req
}

// get returns nil if the resource does not exist.
func (f *fixture) get(req request) *resource {
	object := newObject(req.kind)
	err := f.api.Get(f.Context(), client.ObjectKey{Namespace: "kafka", Name: req.name}, object)
	if apierrors.IsNotFound(err) {
		return nil
	}
	check(err)
	return newResource(object)
}

func (f *fixture) edit(req request, change func(*unstructured.Unstructured)) {
	object := f.get(req).Unstructured
	change(object)
	check(f.api.Update(f.Context(), object))
}

func (f *fixture) annotate(req request, key, value string) {
	f.edit(req, func(o *unstructured.Unstructured) {
		check(unstructured.SetNestedField(o.Object, value, "metadata", "annotations", key))
	})
}

// setStatus writes a status as Strimzi's operator would.
func (f *fixture) setStatus(req request, status map[string]any) {
	object := f.get(req).Unstructured
	object.Object["status"] = status
	check(f.api.Status().Update(f.Context(), object))
}

// reconcile also lets the grace period of deletions pass.
func (f *fixture) reconcile(req request) {
	must(f.reconcilers[req.kind.Kind].Reconcile(f.Context(), req))
	if err := f.sweepAfter(testGracePeriod); f.killAt.Load() == 0 {
		check(err)
	}
}

// expect reconciles a resource, and checks the reason of its first condition, or the type if it has no reason.
func (f *fixture) expect(req request, want string) *resource {
	f.Helper()
	f.reconcile(req)
	r := f.get(req)
	if len(r.status.Conditions) == 0 || r.status.ObservedGeneration != r.GetGeneration() {
		f.Fatalf("%s has the status %+v at generation %d", req.name, r.status, r.GetGeneration())
	}
	if c := r.status.Conditions[0]; c.Reason != want && (c.Type != want || c.Status != "True") {
		f.Fatalf("%s has the condition %+v, want %s", req.name, c, want)
	}
	return r
}

func (f *fixture) apply(kind schema.GroupVersionKind, name, spec, want string) request {
	f.Helper()
	req := f.put(kind, name, spec)
	f.expect(req, want)
	return req
}

func (f *fixture) startDeletion(req request) {
	check(f.api.Delete(f.Context(), f.get(req).Unstructured))
}

func (f *fixture) delete(req request) {
	f.Helper()
	f.startDeletion(req)
	f.reconcile(req)
	if r := f.get(req); r != nil {
		f.Fatalf("%s still exists, with the finalizers %v and the status %+v", req.name, r.GetFinalizers(), r.status)
	}
}

// expectNoWrites checks that a resync changes neither Kubernetes nor Kafka.
func (f *fixture) expectNoWrites(req request) {
	f.Helper()
	before := f.writes.Load()
	f.reconcile(req)
	equal(f, "writes of a resync", f.writes.Load()-before, 0)
}

// killedAt reconciles with an operator that dies before its nth write, and starts another. It reports whether that write was reached.
func (f *fixture) killedAt(n int64, req request) bool {
	limit := f.writes.Load() + n
	f.killAt.Store(limit)
	f.reconcile(req)
	f.restart()
	return f.writes.Load() >= limit
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(testTimeout); !condition(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func equal[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s:\n got %v\nwant %v", what, got, want)
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
