package resources

import (
	"context"
	"errors"
	"flag"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/event"
	enqueue "sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

const (
	topicKind = "KafkaTopic"
	userKind  = "KafkaUser"

	workers           = 4 // per kind
	discoveryInterval = 15 * time.Second
)

// groupVersions are the supported versions, of which the first served one is used for each group. Strimzi's v1beta2 precedes v1, because
// reading an old resource as v1 drops the field "operation" of its ACLs.
var groupVersions = []schema.GroupVersion{
	{Group: ownGroup, Version: "v1"}, {Group: strimziGroup, Version: "v1beta2"}, {Group: strimziGroup, Version: "v1"},
}

var errKindsChanged = errors.New("the installed CRDs changed")

// Options select the resources to serve.
type Options struct {
	Namespace      string
	Cluster        string // the value of the label streambus.io/cluster
	StrimziCluster string // the value of the label strimzi.io/cluster; empty: Strimzi's resources are not served
	TrustStore     string // the file with the nodes' CAs, if they use TLS
	Topics, Users  bool
	DeleteTopics   bool
	Finalizers     bool

	TopicGracePeriod, UserGracePeriod time.Duration
}

// AddFlags defines flags for the options that only this package needs.
func (o *Options) AddFlags(flags *flag.FlagSet) {
	flags.BoolVar(&o.Topics, "topics", false, "reconcile KafkaTopic resources")
	flags.BoolVar(&o.DeleteTopics, "delete-topics", false, "delete a topic with the resource that owns it")
	flags.BoolVar(&o.Users, "users", false, "reconcile KafkaUser resources")
	flags.BoolVar(&o.Finalizers, "finalizers", true, "make the deletion of a resource wait for the operator")
	flags.DurationVar(&o.TopicGracePeriod, "topic-grace-period", time.Minute, "time in which another resource can claim the topic of a deleted one")
	flags.DurationVar(&o.UserGracePeriod, "user-grace-period", 15*time.Second, "time in which another resource can claim the user of a deleted one")
	flags.StringVar(&o.TrustStore, "truststore", "", "PEM file with the CAs that the nodes trust")
	flags.StringVar(&o.StrimziCluster, "strimzi-cluster", "", "also reconcile Strimzi's resources with this value of the label strimzi.io/cluster")
}

// Watcher runs the controllers for the installed CRDs, and restarts them when CRDs or their versions come and go. It has its own cache,
// because the manager's must synchronize at startup: a missing CRD or permission would stop the rest of the operator.
type Watcher struct {
	Options
	mgr       manager.Manager
	discovery discovery.ServerResourcesInterface
	kafka     *cluster

	mu          sync.Mutex
	reconcilers []*reconciler // while they run
	err         error         // why they do not run
}

// NewWatcher returns a Watcher for mgr to run while it is the leader. The client must have all rights.
func NewWatcher(mgr manager.Manager, kafka *kgo.Client, o Options) (*Watcher, error) {
	d, err := discovery.NewDiscoveryClientForConfig(mgr.GetConfig())
	sessions := &cluster{client: kafka, connectTimeout: 10 * time.Second, requestTimeout: 30 * time.Second, backoff: 5 * time.Second}
	return &Watcher{Options: o, mgr: mgr, discovery: d, kafka: sessions}, err
}

func (w *Watcher) setState(reconcilers []*reconciler, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reconcilers = reconcilers
	w.err = err
}

func (w *Watcher) state() ([]*reconciler, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.reconcilers, w.err
}

// Start implements manager.Runnable.
func (w *Watcher) Start(ctx context.Context) error {
	for w.Topics || w.Users {
		err := w.run(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if !errors.Is(err, errKindsChanged) {
			slog.Error("watching resources failed, retrying", "error", err)
			w.setState(nil, err)
			if !sleep(ctx, discoveryInterval) {
				return nil
			}
		}
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// installed returns the kinds that are enabled and served.
func (w *Watcher) installed() ([]schema.GroupVersionKind, error) {
	var kinds []schema.GroupVersionKind
	for _, version := range groupVersions {
		if version.Group == strimziGroup && w.StrimziCluster == "" {
			continue
		}
		served, err := w.discovery.ServerResourcesForGroupVersion(version.String())
		if apierrors.IsNotFound(err) {
			continue
		} else if err != nil {
			return nil, err
		}
		for _, name := range []string{topicKind, userKind} {
			kind := version.WithKind(name)
			if (name == topicKind && w.Topics || name == userKind && w.Users) &&
				slices.ContainsFunc(served.APIResources, func(r metav1.APIResource) bool { return r.Kind == name }) &&
				!slices.ContainsFunc(kinds, func(k schema.GroupVersionKind) bool { return k.GroupKind() == kind.GroupKind() }) {
				kinds = append(kinds, kind)
			}
		}
	}
	return kinds, nil
}

func (w *Watcher) run(ctx context.Context) error {
	kinds, err := w.installed()
	if err != nil {
		return err
	}
	slog.Info("watching resources", "kinds", kinds, "cluster", w.Cluster, "strimzi_cluster", w.StrimziCluster)
	// Both have new REST mappers, which know the current CRDs.
	api, err := client.New(w.mgr.GetConfig(), client.Options{HTTPClient: w.mgr.GetHTTPClient()})
	if err != nil {
		return err
	}
	objects, err := cache.New(w.mgr.GetConfig(), cache.Options{
		HTTPClient: w.mgr.GetHTTPClient(), DefaultNamespaces: map[string]cache.Config{w.Namespace: {}}, DefaultTransform: cache.TransformStripManagedFields(),
	})
	if err != nil {
		return err
	}
	runnables := []manager.Runnable{objects, manager.RunnableFunc(func(ctx context.Context) error { return w.awaitChange(ctx, kinds) })}
	var reconcilers []*reconciler
	for _, name := range []string{topicKind, userKind} {
		c := &reconciler{Options: w.Options, cache: objects, api: api, discovery: w.discovery, kafka: w.kafka, now: time.Now}
		c.events = w.mgr.GetEventRecorder("streambus-operator")
		c.setKind(name, kinds)
		if len(c.kinds) == 0 {
			continue
		}
		next, err := w.newController(ctx, c, objects)
		if err != nil {
			return err
		}
		runnables = append(runnables, next, manager.RunnableFunc(c.runSweeps))
		reconcilers = append(reconcilers, c)
	}
	runnables = append(runnables, manager.RunnableFunc(func(ctx context.Context) error {
		if objects.WaitForCacheSync(ctx) {
			w.setState(reconcilers, nil)
		}
		return nil
	}))
	group, ctx := errgroup.WithContext(ctx)
	for _, r := range runnables {
		group.Go(func() error { return r.Start(ctx) })
	}
	return group.Wait()
}

func (w *Watcher) awaitChange(ctx context.Context, kinds []schema.GroupVersionKind) error {
	for sleep(ctx, discoveryInterval) {
		if now, err := w.installed(); err != nil {
			slog.Warn("API discovery failed, retrying", "error", err)
		} else if !slices.Equal(now, kinds) {
			return errKindsChanged
		}
	}
	return nil
}

// setKind selects the handler, and its kinds among the installed ones.
func (c *reconciler) setKind(name string, installed []schema.GroupVersionKind) {
	c.kind = name
	c.kinds = slices.DeleteFunc(slices.Clone(installed), func(k schema.GroupVersionKind) bool { return k.Kind != name })
	c.handler = topics{c}
	if name == userKind {
		c.handler = &users{reconciler: c, caSecrets: map[string]*corev1.Secret{}}
	}
}

func (c *reconciler) indexTarget(object client.Object) []string {
	return []string{c.handler.target(newResource(object.(*unstructured.Unstructured)))}
}

func indexSecrets(object client.Object) []string {
	return secretNames(newResource(object.(*unstructured.Unstructured)))
}

// requests returns a request for each resource with a value in an index.
func (c *reconciler) requests(ctx context.Context, index, value string) []request {
	matches, err := c.list(ctx, c.cache, client.MatchingFields{index: value})
	if err != nil && ctx.Err() == nil {
		slog.Warn("listing resources failed", "index", index, "value", value, "error", err) // the next resync covers them
	}
	var requests []request
	for _, r := range matches {
		requests = append(requests, request{r.GroupVersionKind(), r.GetName()})
	}
	return requests
}

// edited ignores the operator's own writes. A deletion increments the generation too.
func (c *reconciler) edited(e event.UpdateEvent) bool {
	annotations := func(o client.Object) map[string]string {
		all := o.GetAnnotations() // a copy
		delete(all, c.claimKey())
		delete(all, adoptedConfigs)
		return all
	}
	before, after := e.ObjectOld, e.ObjectNew
	released := before.GetAnnotations()[c.claimKey()] != "" && after.GetAnnotations()[c.claimKey()] == "" // as by kubectl replace
	return released || before.GetGeneration() != after.GetGeneration() || !maps.Equal(before.GetLabels(), after.GetLabels()) ||
		!maps.Equal(annotations(before), annotations(after))
}

func (w *Watcher) newController(ctx context.Context, c *reconciler, objects cache.Cache) (manager.Runnable, error) {
	name := c.kinds[0].Kind
	next, err := controller.NewTypedUnmanaged(name, controller.TypedOptions[request]{
		Reconciler: c, MaxConcurrentReconciles: workers, SkipNameValidation: new(true), Logger: w.mgr.GetLogger(),
	})
	if err != nil {
		return nil, err
	}
	edited := predicate.Funcs{UpdateFunc: c.edited, DeleteFunc: func(e event.DeleteEvent) bool {
		if !e.DeleteStateUnknown { // otherwise the resource may have been released first
			c.noteGone(newResource(e.Object.(*unstructured.Unstructured).DeepCopy()))
		}
		return true
	}}
	var errs []error
	for _, kind := range c.kinds {
		// A change can resolve a conflict, so it concerns all resources with the same target.
		sameTarget := enqueue.TypedEnqueueRequestsFromMapFunc(func(ctx context.Context, object client.Object) []request {
			return append(c.requests(ctx, targetIndex, c.indexTarget(object)[0]), request{kind, object.GetName()})
		})
		errs = append(errs, objects.IndexField(ctx, newObject(kind), targetIndex, c.indexTarget))
		errs = append(errs, next.Watch(source.TypedKind[client.Object](objects, newObject(kind), sameTarget, edited)))
		if name == userKind {
			errs = append(errs, objects.IndexField(ctx, newObject(kind), secretIndex, indexSecrets))
		}
	}
	if name == userKind {
		secrets := &metav1.PartialObjectMetadata{} // the cache holds no Secret's data
		secrets.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("Secret"))
		readers := enqueue.TypedEnqueueRequestsFromMapFunc(func(ctx context.Context, secret client.Object) []request {
			return c.requests(ctx, secretIndex, secret.GetName())
		})
		errs = append(errs, next.Watch(source.TypedKind[client.Object](objects, secrets, readers)))
	}
	return next, errors.Join(errs...)
}
