//go:build kubernetes

package kubernetes

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
)

// apiProxy is the `kubectl proxy` of cluster.sh. Polling through it costs far less CPU than starting kubectl.
const apiProxy = "http://127.0.0.1:8001"

// nodeSelector selects the pods and StatefulSets of brokers and controllers.
const nodeSelector = "app.kubernetes.io/name in (streambus,streambus-controller)"

// object has the fields of a Pod, StatefulSet or Service that the tests read.
type object struct {
	Metadata struct {
		Name, UID, DeletionTimestamp string
		Generation                   int
		Labels                       map[string]string
	}
	Spec   struct{ Replicas int }
	Status struct {
		ObservedGeneration int
		UpdateRevision     string
		Conditions         []condition
		ContainerStatuses  []struct{ RestartCount int }
	}
}

type condition struct{ Type, Status, Reason string }

func (o object) condition(name string) condition {
	for _, c := range o.Status.Conditions {
		if c.Type == name {
			return c
		}
	}
	return condition{}
}

func (o object) ready() bool {
	return o.Metadata.DeletionTimestamp == "" && o.condition("Ready").Status == "True"
}

func (o object) restarts() (count int) {
	for _, c := range o.Status.ContainerStatuses {
		count += c.RestartCount
	}
	return count
}

// get requests the objects of a resource in the release's namespace. The caller must close the result.
func (r *release) get(resource string, query url.Values) io.ReadCloser {
	r.t.Helper()
	group := "/api/v1"
	if resource == "statefulsets" {
		group = "/apis/apps/v1"
	}
	resp, err := http.Get(apiProxy + group + "/namespaces/" + r.namespace + "/" + resource + "?" + query.Encode())
	if err != nil {
		r.t.Fatal(err)
	}
	if resp.StatusCode != http.StatusOK {
		r.t.Fatalf("listing %s: %s", resource, resp.Status)
	}
	return resp.Body
}

func (r *release) list(resource, selector string) []object {
	r.t.Helper()
	body := r.get(resource, url.Values{"labelSelector": {selector}})
	defer body.Close()
	var list struct{ Items []object }
	if err := json.NewDecoder(body).Decode(&list); err != nil {
		r.t.Fatal(err)
	}
	return list.Items
}

// pod returns a node's pod, or the zero value if it does not exist.
func (r *release) pod(name string) object {
	r.t.Helper()
	if pods := r.list("pods", "statefulset.kubernetes.io/pod-name="+name); len(pods) > 0 {
		return pods[0]
	}
	return object{}
}

// awaitRollout waits until the StatefulSets have all their pods, each ready and of the newest revision. Unlike
// `kubectl rollout status`, it also works if the operator replaces the pods.
func (r *release) awaitRollout() {
	r.t.Helper()
	eventually(r.t, "the rollout", r.checkRollout)
}

func (r *release) checkRollout() error {
	r.t.Helper()
	var revisions []string
	wanted := 0
	for _, set := range r.list("statefulsets", nodeSelector) {
		if set.Status.ObservedGeneration != set.Metadata.Generation {
			return fmt.Errorf("the status of %s is out of date", set.Metadata.Name)
		}
		revisions = append(revisions, set.Status.UpdateRevision)
		wanted += set.Spec.Replicas
	}
	pods := r.list("pods", nodeSelector)
	if len(pods) != wanted || wanted == 0 {
		return fmt.Errorf("there are %d of %d pods", len(pods), wanted)
	}
	for _, pod := range pods {
		if updated := slices.Contains(revisions, pod.Metadata.Labels["controller-revision-hash"]); !updated || !pod.ready() {
			return fmt.Errorf("%s: updated %v, ready %v", pod.Metadata.Name, updated, pod.ready())
		}
	}
	return nil
}

// signal sends a signal to the processes of a pod's containers, which it recognizes by their /etc/hosts.
func (r *release) signal(pod object, signal syscall.Signal) {
	r.t.Helper()
	hosts := []byte(pod.Metadata.UID + "/etc-hosts /etc/hosts ")
	files, _ := filepath.Glob("/proc/[0-9]*/mountinfo") // the pattern is valid
	signalled := false
	for _, file := range files {
		if mounts, err := os.ReadFile(file); err == nil && bytes.Contains(mounts, hosts) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			signalled = syscall.Kill(pid, signal) == nil || signalled
		}
	}
	if !signalled {
		r.t.Fatalf("%s has no process", pod.Metadata.Name)
	}
}

// disruptions is what has happened to the nodes' pods during a watch.
type disruptions struct {
	stopped []string // in the order of their deletion
	crashed []string
	// overlaps has the sets of pods that were down together. A pod is down from its deletion until its replacement is ready.
	overlaps [][]string
}

// podWatch follows the API server's events, so it misses no state, however short.
type podWatch struct {
	mu   sync.Mutex
	pods map[string]object
	down map[string]bool
	seen disruptions
	err  error
}

// watchPods starts a watch that lasts until the test ends.
func (r *release) watchPods() *podWatch {
	r.t.Helper()
	w := &podWatch{pods: map[string]object{}, down: map[string]bool{}}
	// Version 0 starts at the API server's cache, for which awaitWatch waits. The default timeout is 30 minutes.
	events := r.get("pods", url.Values{"labelSelector": {nodeSelector}, "watch": {"true"}, "resourceVersion": {"0"}, "timeoutSeconds": {"86400"}})
	var reading sync.WaitGroup
	reading.Go(func() { w.read(json.NewDecoder(events)) })
	r.t.Cleanup(func() {
		_ = events.Close()
		reading.Wait()
	})
	r.awaitWatch(w)
	return w
}

func (w *podWatch) read(events *json.Decoder) {
	for {
		var event struct {
			Type   string
			Object object
		}
		err := events.Decode(&event)
		w.mu.Lock()
		w.err = err
		if err == nil {
			w.record(event.Object, event.Type == "DELETED")
		}
		w.mu.Unlock()
		if err != nil {
			return
		}
	}
}

func (w *podWatch) record(pod object, deleted bool) {
	name := pod.Metadata.Name
	previous, known := w.pods[name]
	w.pods[name] = pod
	if deleted {
		delete(w.pods, name)
	}
	if known && pod.restarts() > previous.restarts() {
		w.seen.crashed = append(w.seen.crashed, name)
	}
	switch {
	case known && previous.Metadata.DeletionTimestamp == "" && (deleted || pod.Metadata.DeletionTimestamp != ""):
		w.seen.stopped = append(w.seen.stopped, name)
		w.down[name] = true
		if len(w.down) > 1 {
			w.seen.overlaps = append(w.seen.overlaps, slices.Sorted(maps.Keys(w.down)))
		}
	case pod.ready():
		delete(w.down, name)
	}
}

// awaitWatch waits until the watch has reached the current state of the pods.
func (r *release) awaitWatch(w *podWatch) {
	r.t.Helper()
	eventually(r.t, "the watch of the pods", func() error {
		pods := r.list("pods", nodeSelector)
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.err != nil {
			r.t.Fatalf("the watch of the pods has ended: %v", w.err)
		}
		for _, pod := range pods {
			seen := w.pods[pod.Metadata.Name]
			if seen.Metadata.UID != pod.Metadata.UID || seen.Metadata.DeletionTimestamp != pod.Metadata.DeletionTimestamp ||
				seen.restarts() != pod.restarts() || seen.ready() != pod.ready() {
				return fmt.Errorf("%s is out of date", pod.Metadata.Name)
			}
		}
		if len(pods) != len(w.pods) {
			return fmt.Errorf("it has %d pods instead of %d", len(w.pods), len(pods))
		}
		return nil
	})
}

// await waits until the disruptions since takeDisruptions meet a condition.
func (w *podWatch) await(t *testing.T, what string, done func(disruptions) bool) {
	t.Helper()
	eventually(t, what, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if !done(w.seen) {
			return fmt.Errorf("the watch has seen %+v (error: %v)", w.seen, w.err)
		}
		return nil
	})
}

// takeDisruptions returns the disruptions since the previous call.
func (r *release) takeDisruptions(w *podWatch) disruptions {
	r.t.Helper()
	r.awaitWatch(w)
	w.mu.Lock()
	defer w.mu.Unlock()
	seen := w.seen
	w.seen = disruptions{}
	clear(w.down)
	return seen
}
