//go:build apiserver

package helm

import (
	"bytes"
	"net"
	"os/exec"
	"strings"
	"testing"
)

// apiServer is a real kube-apiserver on 127.0.0.1 with RBAC, without controllers or nodes.
type apiServer struct {
	t            *testing.T
	dir, address string
}

func startAPIServer(t *testing.T) *apiServer {
	s := &apiServer{t: t, dir: t.TempDir(), address: freeAddress(t)}
	run(t, "", "cert", "create-ca", "--dir", s.dir)
	run(t, "", "cert", "create", "server", "--host", "127.0.0.1", "--dir", s.dir)
	write(t, s.dir+"/tokens", "made-up,admin,1,system:masters\n")
	etcd, peer := "http://"+freeAddress(t), "http://"+freeAddress(t)
	start(t, exec.Command("etcd", "--data-dir", s.dir+"/etcd", "--listen-client-urls", etcd, "--advertise-client-urls", etcd,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer))
	host, port, _ := net.SplitHostPort(s.address)
	key := s.dir + "/server.pem"
	start(t, exec.Command("kube-apiserver", "--etcd-servers", etcd, "--bind-address", host, "--advertise-address", host, "--secure-port", port,
		"--endpoint-reconciler-type=none", "--tls-cert-file", key, "--tls-private-key-file", key, "--token-auth-file", s.dir+"/tokens",
		"--authorization-mode=RBAC", "--service-account-issuer", "https://"+s.address, "--service-account-key-file", key,
		"--service-account-signing-key-file", key))
	eventually(t, func() (string, error) { return s.try(nil, "get --raw /readyz") })
	s.kubectl(nil, "create namespace prod")
	s.kubectl(nil, "label namespace prod pod-security.kubernetes.io/warn=restricted")
	return s
}

func (s *apiServer) try(objects map[string]object, args string) (string, error) {
	var manifests bytes.Buffer
	for _, o := range objects {
		if !isCustomResource(o) {
			manifests.Write(encode(s.t, o))
		}
	}
	cmd := exec.CommandContext(s.t.Context(), "kubectl", "--server", "https://"+s.address, "--certificate-authority", s.dir+"/ca.pem",
		"--token=made-up", "--namespace=prod", "--warnings-as-errors")
	cmd.Args = append(cmd.Args, strings.Fields(args)...)
	cmd.Env = []string{"HOME=" + s.dir}
	cmd.Stdin = &manifests
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *apiServer) kubectl(objects map[string]object, args string) string {
	s.t.Helper()
	out, err := s.try(objects, args)
	if err != nil {
		s.t.Fatalf("kubectl %s: %v: %s", args, err, out)
	}
	return out
}

func TestAPIServerAcceptsChartAndAuthorizesHooks(t *testing.T) {
	s := startAPIServer(t)
	for variant, values := range variants {
		t.Log(variant, strings.Count(s.kubectl(render(t, values), "create --dry-run=server -f -"), "created"), "objects")
	}
	objects := render(t, variants["production"])
	s.kubectl(objects, "create -f -")
	k := newKubelet(t)
	k.api = s.address
	k.createSecrets()
	write(t, k.dir+"/ca.crt", read(t, s.dir+"/ca.pem"))
	write(t, k.dir+"/token", s.kubectl(nil, "create token streambus-preflight"))
	secretAfterHook := func() string {
		eventually(t, func() (string, error) { return k.runHook(objects, "preflight") })
		return s.kubectl(nil, "get secret streambus-cluster -o jsonpath={.data.secret}")
	}
	if first, second := secretAfterHook(), secretAfterHook(); len(first) < 64 || first != second {
		t.Errorf("the cluster secret is %q, then %q", first, second)
	}
	if out, err := k.runHook(render(t, "replicas: 5"), "preflight"); err == nil || !strings.Contains(out, "from 3 to 5") {
		t.Errorf("more voters: %v: %s", err, out)
	}

	s.kubectl(map[string]object{"": {"apiVersion": "v1", "kind": "Node", "metadata": object{"name": "worker-0"}}}, "create -f -")
	write(t, k.dir+"/token", s.kubectl(nil, "create token streambus"))
	pod, root := nodePod(t, objects), t.TempDir()
	if out, err := k.command(pod, pod.InitContainers[0], 0, root).CombinedOutput(); err == nil || !bytes.Contains(out, []byte("has no label")) {
		t.Errorf("node without a zone: %v: %s", err, out)
	}
	s.kubectl(nil, "label node worker-0 topology.kubernetes.io/zone=west")
	if out, err := k.command(pod, pod.InitContainers[0], 0, root).CombinedOutput(); err != nil || read(t, root+"/etc/streambus/rack/name") != "west\n" {
		t.Errorf("node with a zone: %v: %s", err, out)
	}
}
