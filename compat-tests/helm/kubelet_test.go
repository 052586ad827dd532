package helm

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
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
			list[i] = addresses.Replace(list[i])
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
	listeners []map[int]string // by node ID and container port
	addresses []string         // pairs of a rendered address and its local one

	mu       sync.Mutex
	secrets  map[string]map[string]string
	deployed object // the StatefulSet
}

func newKubelet(t *testing.T) *kubelet {
	k := &kubelet{t: t, dir: t.TempDir(), secrets: map[string]map[string]string{}}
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
	for id := range 4 {
		l := map[int]string{}
		for _, port := range []int{8080, 8081, 9092, 9093, 9094, 9095} {
			l[port] = freeAddress(t)
		}
		k.listeners = append(k.listeners, l)
		pod := fmt.Sprintf("streambus-%d.streambus-nodes.prod.svc.cluster.local", id)
		k.addresses = append(k.addresses, pod+":9092", l[9092], pod+":9093", l[9093],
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
	case r.URL.Path == "/api/v1/namespaces/prod/secrets":
		var secret corev1.Secret
		if err := json.NewDecoder(r.Body).Decode(&secret); err != nil {
			k.t.Error(err)
		}
		if k.secrets[secret.Name] != nil {
			http.Error(w, `{"reason":"AlreadyExists"}`, http.StatusConflict)
			return
		}
		k.secrets[secret.Name] = secret.StringData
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

// volumeFiles returns the content of a ConfigMap or Secret volume. Other volumes start empty.
func (k *kubelet) volumeFiles(objects map[string]object, pod corev1.PodSpec, name string) map[string]string {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, v := range pod.Volumes {
		switch {
		case v.Name == name && v.ConfigMap != nil:
			return decode[corev1.ConfigMap](k.t, objects["ConfigMap/"+v.ConfigMap.Name]).Data
		case v.Name == name && v.Secret != nil:
			return k.secrets[v.Secret.SecretName]
		}
	}
	return nil
}

// command prepares a container of pod id, with root as the pod's file system.
func (k *kubelet) command(objects map[string]object, pod corev1.PodSpec, c corev1.Container, id int, root string) *exec.Cmd {
	pairs := []string{"/etc/streambus", root + "/etc/streambus", "/var/lib/kafka", root + "/var/lib/kafka", "/mnt/store", k.dir + "/store"}
	for port, address := range k.listeners[id] {
		pairs = append(pairs, fmt.Sprint("0.0.0.0:", port), address, fmt.Sprint("://:", port), "://"+address)
	}
	local := strings.NewReplacer(pairs...)
	for _, mount := range c.VolumeMounts {
		files := k.volumeFiles(objects, pod, mount.Name)
		if mount.SubPath != "" {
			write(k.t, root+mount.MountPath, local.Replace(files[mount.SubPath]))
			continue
		}
		write(k.t, root+mount.MountPath+"/lost+found", "")
		for name, content := range files {
			write(k.t, root+mount.MountPath+"/"+name, content)
		}
	}
	fields := map[string]string{
		"metadata.name": fmt.Sprint("streambus-", id),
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
		cmd.Env = append(cmd.Env, v.Name+"="+local.Replace(expand.Replace(v.Value)))
	}
	return cmd
}

func nodePod(t *testing.T, objects map[string]object) corev1.PodSpec {
	return decode[corev1.PodSpec](t, get[object](t, objects["StatefulSet/streambus"], "spec", "template", "spec"))
}

func (k *kubelet) startNode(objects map[string]object, id int) (stop func()) {
	pod, root := nodePod(k.t, objects), k.t.TempDir()
	for _, c := range pod.InitContainers {
		if out, err := k.command(objects, pod, c, id, root).CombinedOutput(); err != nil {
			k.t.Fatalf("init container %s: %v: %s", c.Name, err, out)
		}
	}
	return start(k.t, k.command(objects, pod, pod.Containers[0], id, root))
}

func (k *kubelet) runHook(objects map[string]object, name string) (string, error) {
	pod := decode[batchv1.Job](k.t, objects["Job/streambus-"+name]).Spec.Template.Spec
	out, err := k.command(objects, pod, pod.Containers[0], 0, k.t.TempDir()).CombinedOutput()
	return string(out), err
}

// cli runs what the manual passes to kubectl exec, until it succeeds with the expected output.
func (k *kubelet) cli(objects map[string]object, args, want string) {
	k.t.Helper()
	pod := nodePod(k.t, objects)
	c := pod.Containers[0]
	c.Command = strings.Fields("sh /etc/streambus/cli.sh " + args)
	eventually(k.t, func() (string, error) {
		out, err := k.command(objects, pod, c, 0, k.t.TempDir()).CombinedOutput()
		if err == nil && !strings.Contains(string(out), want) {
			err = fmt.Errorf("%s did not print %q", args, want)
		}
		return string(out), err
	})
}
