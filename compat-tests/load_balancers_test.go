package compat

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

var loadBalancers = []string{"HAProxy", "nginx"}

// These have only the required settings, and HAProxy's default health check. They take the address to listen on, and the server's.
const (
	haproxyConfig = `defaults
  mode http
  timeout connect 30s
  timeout client 60s
  timeout server 60s
listen balancer
  bind %s
  option httpchk
  server one %s check inter 100ms
`
	nginxConfig = `daemon off;
master_process off;
pid nginx.pid;
events {}
http {
  access_log off;
  client_body_temp_path temp;
  proxy_temp_path temp;
  fastcgi_temp_path temp;
  uwsgi_temp_path temp;
  scgi_temp_path temp;
  server {
    listen %s;
    location / { proxy_pass http://%s; }
  }
}
`
)

// startLoadBalancer returns the URL of one of loadBalancers in front of a server.
func startLoadBalancer(t *testing.T, name, server string) string {
	t.Helper()
	dir := t.TempDir()
	path := filepath.Join(dir, "config")
	config, command := haproxyConfig, []string{"/usr/sbin/haproxy", "-db", "-f", path}
	if name == "nginx" {
		config, command = nginxConfig, []string{"/usr/sbin/nginx", "-p", dir, "-e", "stderr", "-c", path}
	}
	needTool(t, command[0])
	address := freePorts(t, 1)[0]
	noError(t, os.WriteFile(path, fmt.Appendf(nil, config, address, server), 0o600))
	startService(t, address, exec.Command(command[0], command[1:]...))
	eventually(t, name+" forwards requests", func() bool {
		resp, err := http.Get("http://" + address)
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	})
	return "http://" + address
}
