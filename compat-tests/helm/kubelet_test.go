package helm

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// Containers find the test binary in their PATH as streambus. It maps the addresses that the chart's scripts computed to
// 127.0.0.1, and then becomes the real binary.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "streambus" {
		os.Exit(m.Run())
	}
	addresses := strings.NewReplacer(strings.Fields(os.Getenv("TEST_ADDRESSES"))...)
	args, env := os.Args, os.Environ()
	for _, list := range [][]string{args, env} {
		for i := range list {
			if !strings.HasPrefix(list[i], "RELEASE_STATEFULSETS=") { // it is compared with the deployed one
				list[i] = addresses.Replace(list[i])
			}
		}
	}
	if args[1] == "kubernetes" {
		args = append(args, "--service-account-dir", os.Getenv("TEST_ACCOUNT"))
	}
	panic(syscall.Exec(program, args, env))
}

// kubelet runs the chart's containers as local processes, with their volumes, environment and a mock API server.
type kubelet struct {
	t         *testing.T
	dir       string // the streambus link and the service account
	api       string
	listeners map[int]map[int]string // by node ID and container port
	addresses []string               // pairs of a rendered address and its local one

	mu       sync.Mutex
	secrets  map[string]map[string]string
	deployed object         // the StatefulSet of the brokers
	pods     map[int]object // its running pods
	events   []string
}

const firstController = 1000

func podName(id int) string {
	if id >= firstController {
		return fmt.Sprint("streambus-controller-", id)
	}
	return fmt.Sprint("streambus-", id)
}

func newKubelet(t *testing.T) *kubelet {
	k := &kubelet{t: t, dir: t.TempDir(), secrets: map[string]map[string]string{}, pods: map[int]object{}, listeners: map[int]map[int]string{}}
	self, err := os.Executable()
	if err == nil {
		err = os.Symlink(self, filepath.Join(k.dir, "streambus"))
	}
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewTLSServer(k)
	t.Cleanup(server.Close)
	k.api = server.Listener.Addr().String()
	write(t, k.dir+"/token", "made-up")
	write(t, k.dir+"/namespace", "prod")
	write(t, k.dir+"/ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	for _, id := range []int{0, 1, 2, 3, firstController} {
		l := map[int]string{}
		for _, port := range []int{8080, 8081, 9092, 9093, 9094, 9095, 9096, 9097} {
			l[port] = freeAddress(t)
		}
		k.listeners[id] = l
		pod := podName(id) + ".streambus-nodes.prod.svc.cluster.local"
		if id == firstController {
			pod = podName(id) + ".streambus-controllers.prod.svc.cluster.local"
		}
		k.addresses = append(k.addresses, pod+":9092", l[9092], pod+":9093", l[9093], pod+":9096", l[9096], pod+":9097", l[9097],
			fmt.Sprintf("kafka-%d.test:9095", id), l[9095], fmt.Sprint("machine.test:", 31000+id), l[9095])
	}
	k.addresses = append(k.addresses, "kafka.test:9094", k.listeners[0][9094])
	return k
}

func (k *kubelet) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	k.mu.Lock()
	defer k.mu.Unlock()
	node, isNode := strings.CutPrefix(r.URL.Path, "/api/v1/nodes/worker-")
	switch {
	case r.Header.Get("Authorization") != "Bearer made-up":
		http.Error(w, `{"reason":"Unauthorized"}`, http.StatusUnauthorized)
	case isNode:
		fmt.Fprintf(w, `{"metadata":{"labels":{"topology.kubernetes.io/zone":"zone-%s"}}}`, node)
	case r.URL.Path == "/apis/apps/v1/namespaces/prod/statefulsets/streambus" && k.deployed != nil:
		_ = json.NewEncoder(w).Encode(k.deployed)
	case r.URL.Path == "/apis/apps/v1/namespaces/prod/statefulsets":
		_ = json.NewEncoder(w).Encode(object{"items": []object{k.deployed}})
	case r.URL.Path == "/api/v1/namespaces/prod/pods":
		_ = json.NewEncoder(w).Encode(object{"items": slices.Collect(maps.Values(k.pods))})
	case r.URL.Path == "/api/v1/namespaces/prod/events":
		event, _ := io.ReadAll(r.Body)
		k.events = append(k.events, string(event))
		_, _ = io.WriteString(w, "{}")
	case r.URL.Path == "/api/v1/namespaces/prod/secrets":
		var secret corev1.Secret
		if err := json.NewDecoder(r.Body).Decode(&secret); err != nil {
			k.t.Error(err)
		}
		if k.secrets[secret.Name] != nil {
			http.Error(w, `{"reason":"AlreadyExists"}`, http.StatusConflict)
			return
		}
		if !r.URL.Query().Has("dryRun") {
			k.secrets[secret.Name] = secret.StringData
		}
		_, _ = io.WriteString(w, "{}")
	default:
		http.Error(w, `{"reason":"NotFound"}`, http.StatusNotFound)
	}
}

func (k *kubelet) deploy(objects map[string]object) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.deployed = objects["StatefulSet/streambus"]
}

// volumeFiles returns the content of a Secret volume. Other volumes start empty, except for a disk's lost+found.
func (k *kubelet) volumeFiles(pod corev1.PodSpec, name string) map[string]string {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := slices.IndexFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == name })
	switch {
	case i < 0: // from a claim template
		return map[string]string{"lost+found": ""}
	case pod.Volumes[i].Secret != nil:
		return k.secrets[pod.Volumes[i].Secret.SecretName]
	}
	return nil
}

// command prepares a container of pod id, with root as the pod's file system.
func (k *kubelet) command(pod corev1.PodSpec, c corev1.Container, id int, root string) *exec.Cmd {
	pairs := []string{"/etc/streambus", root + "/etc/streambus", "/var/lib/kafka", root + "/var/lib/kafka", "/mnt/store", k.dir + "/store"}
	for port, address := range k.listeners[id] {
		pairs = append(pairs, fmt.Sprint("0.0.0.0:", port), address, fmt.Sprint("://:", port), "://"+address)
	}
	local := strings.NewReplacer(pairs...)
	for _, mount := range c.VolumeMounts {
		if mount.SubPath != "" { // written by the init container
			continue
		}
		if err := os.MkdirAll(root+mount.MountPath, 0o755); err != nil {
			k.t.Fatal(err)
		}
		for name, content := range k.volumeFiles(pod, mount.Name) {
			write(k.t, root+mount.MountPath+"/"+name, content)
		}
	}
	fields := map[string]string{
		"metadata.name": podName(id),
		"metadata.labels['apps.kubernetes.io/pod-index']": fmt.Sprint(id),
		"spec.nodeName": fmt.Sprint("worker-", id%3),
		"status.hostIP": "machine.test",
	}
	expand := strings.NewReplacer("$$", "$", "$(POD_NAME)", fields["metadata.name"])
	cmd := exec.CommandContext(k.t.Context(), c.Command[0])
	for _, arg := range c.Command[1:] {
		cmd.Args = append(cmd.Args, local.Replace(expand.Replace(arg)))
	}
	host, port, _ := net.SplitHostPort(k.api)
	cmd.Dir = root
	cmd.Env = []string{"HOME=" + root, "PATH=" + k.dir + ":/usr/bin:/bin", "STREAMBUS_BIN=" + program, "TEST_ACCOUNT=" + k.dir,
		"TEST_ADDRESSES=" + strings.Join(k.addresses, " "), "KUBERNETES_SERVICE_HOST=" + host, "KUBERNETES_SERVICE_PORT=" + port}
	for _, v := range c.Env {
		if v.ValueFrom != nil {
			v.Value = fields[v.ValueFrom.FieldRef.FieldPath]
		}
		if v.Value = expand.Replace(v.Value); v.Name != "RELEASE_STATEFULSETS" { // it is compared with the deployed one
			v.Value = local.Replace(v.Value)
		}
		cmd.Env = append(cmd.Env, v.Name+"="+v.Value)
	}
	return cmd
}

func nodePod(t *testing.T, objects map[string]object) corev1.PodSpec {
	return decode[corev1.PodSpec](t, get[object](t, objects["StatefulSet/streambus"], "spec", "template", "spec"))
}

func configContainer(t *testing.T, pod corev1.PodSpec) corev1.Container {
	i := slices.IndexFunc(pod.InitContainers, func(c corev1.Container) bool { return c.Name == "config" })
	if i < 0 {
		t.Fatal("no init container writes the configuration")
	}
	return pod.InitContainers[i]
}

// initialize runs init containers, and returns the pod's file system.
func (k *kubelet) initialize(pod corev1.PodSpec, id int, containers ...corev1.Container) (root string) {
	root = k.t.TempDir()
	for _, c := range containers {
		if out, err := k.command(pod, c, id, root).CombinedOutput(); err != nil {
			k.t.Fatalf("init container %s: %v: %s", c.Name, err, out)
		}
	}
	return root
}

// startNode starts a pod, which the API server reports as ready from then on.
func (k *kubelet) startNode(objects map[string]object, id int) (stop func()) {
	set := objects["StatefulSet/"+strings.TrimSuffix(podName(id), fmt.Sprint("-", id))]
	template := decode[corev1.PodTemplateSpec](k.t, get[object](k.t, set, "spec", "template"))
	pod := template.Spec
	stop = start(k.t, k.command(pod, pod.Containers[0], id, k.initialize(pod, id, pod.InitContainers...)))
	template.Name = podName(id)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pods[id] = object{"metadata": template.ObjectMeta, "spec": pod, "status": object{"conditions": []object{{"type": "Ready", "status": "True"}}}}
	return stop
}

func (k *kubelet) runHook(objects map[string]object, name string) (string, error) {
	pod := decode[batchv1.Job](k.t, objects["Job/streambus-"+name]).Spec.Template.Spec
	out, err := k.command(pod, pod.Containers[0], 0, k.initialize(pod, 0, pod.InitContainers...)).CombinedOutput()
	return string(out), err
}

// cli runs what the manual passes to kubectl exec, until it succeeds with the expected output.
func (k *kubelet) cli(objects map[string]object, args, want string) {
	k.t.Helper()
	pod := nodePod(k.t, objects)
	c := pod.Containers[0]
	c.Command = strings.Fields("sh /etc/streambus/cli.sh " + args)
	root := k.initialize(pod, 0, configContainer(k.t, pod))
	eventually(k.t, func() (string, error) {
		out, err := k.command(pod, c, 0, root).CombinedOutput()
		if err == nil && !strings.Contains(string(out), want) {
			err = fmt.Errorf("%s did not print %q", args, want)
		}
		return string(out), err
	})
}
