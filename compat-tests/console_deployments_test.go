package compat

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	cdpnetwork "github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
)

func TestConsoleWithExternalRegistry(t *testing.T) {
	needTool(t, "chromium")
	registry := startSecuredConsole(t)
	registryURL := "http://" + registry.admin + "/schema-registry"
	b := startBroker(t, "--set", "schema.registry.url="+registryURL, "--set", "schema.registry.basic.auth.user.info=admin:secret")
	browser := startBrowser(t)
	const order = `{"order_id":7,"status":"PAID","total":1.5}`
	produce := func(topic string) browserStep {
		return chromedp.Steps(b.consolePage("/topics/"+topic), activate(".folded > summary"), fillIn("value", order), activate(produceButton))
	}
	for format, schema := range orderSchemas {
		topic := strings.ToLower(format)
		b.call("POST", "/v1/topics", fmt.Sprintf(`{"topic":%q,"partitions":1}`, topic))
		callAsAdmin(t, registry, fmt.Sprintf(`POST /schema-registry/subjects/%s-value/versions {"schemaType":%q,"schema":%q}`, topic, format, schema))
		browse(t, browser, produce(topic), shows("Surrounding records"), shows(", schema "),
			b.consolePage("/topics/"+topic+"?filter=value.status%3DPAID"), firstRowHas("PAID"))
		lacks(t, browser, registry.admin)
		consume := fmt.Sprintf("streambus consume %s --until-end --decode value -b %s --registry %s --registry-user admin --registry-password-file <(echo secret)", topic, b.addr, registryURL)
		if out, err := shellLine(b, consume, ""); err != nil || !strings.Contains(out, `"PAID"`) {
			t.Errorf("%s: %v: %s", format, err, out)
		}
		for address, page := range walkPages(t, b, "/topics/"+topic) {
			if strings.Contains(page, `class="problem"`) || strings.Contains(page, registry.admin) {
				t.Errorf("%s has an error, or the registry's address: %.300s", address, page)
			}
		}
	}

	registry.stop()
	b.call("POST", "/v1/topics/avro/records", "\x00\x00\x00\x00\x63 has a schema that is not cached")
	browse(t, browser, b.consolePage("/topics/avro"), shows("PAID"), shows("could not be deserialized"), produce("avro"), shows("cannot read the subject avro-value"), fieldHas("value", "PAID"))
	lacks(t, browser, registry.admin)
	browse(t, browser, b.consolePage("/topics/avro"), shows("Records\n2\n"))
}

// walkPages returns a topic's page, its subpages and the list of schemas, by their addresses.
func walkPages(t *testing.T, b *broker, first string) map[string]string {
	t.Helper()
	pages := map[string]string{first: b.call("GET", first, "")}
	for _, link := range linkOfPage.FindAllStringSubmatch(pages[first], -1) {
		if address := strings.ReplaceAll(link[1], "&amp;", "&"); strings.HasPrefix(address, first) || address == "/schemas" {
			pages[address] = b.call("GET", address, "")
		}
	}
	return pages
}

const proxyHost = "console.example"

// startDocumentedProxy runs nginx with the locations in the manual. It terminates TLS, and returns its URL.
func startDocumentedProxy(t *testing.T, upstream string) string {
	const nginx = "/usr/sbin/nginx"
	needTool(t, nginx)
	manual, err := os.ReadFile("../docs/api.md")
	noError(t, err)
	_, locations, _ := strings.Cut(string(manual), "```nginx\n")
	locations, _, _ = strings.Cut(locations, "```")

	donor := httptest.NewTLSServer(nil)
	donor.Close()
	key, err := x509.MarshalPKCS8PrivateKey(donor.TLS.Certificates[0].PrivateKey)
	noError(t, err)
	dir, address := t.TempDir(), freePorts(t, 1)[0]
	noError(t, os.WriteFile(filepath.Join(dir, "tls.pem"), slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: donor.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})), 0o600))
	preamble, _, _ := strings.Cut(nginxConfig, "  server {")
	config := filepath.Join(dir, "config")
	noError(t, os.WriteFile(config, fmt.Appendf(nil, "%supstream streambus { server %s; }\nserver { listen %s ssl http2; ssl_certificate tls.pem; ssl_certificate_key tls.pem;\n%s}}\n",
		preamble, upstream, address, locations), 0o600))
	startService(t, address, exec.Command(nginx, "-p", dir, "-e", "stderr", "-c", config))
	_, port, _ := net.SplitHostPort(address)
	return "https://" + net.JoinHostPort(proxyHost, port)
}

func TestConsoleBehindTLSProxy(t *testing.T) {
	needTool(t, "chromium")
	b := startSecuredConsole(t, "--set", "admin.hosts="+proxyHost)
	base := startDocumentedProxy(t, b.admin)
	browser := startBrowser(t, chromedp.Flag("host-resolver-rules", "MAP "+proxyHost+" 127.0.0.1"), chromedp.Flag("no-proxy-server", true), chromedp.IgnoreCertErrors)
	callAsAdmin(t, b, `POST /v1/topics {"topic":"orders","partitions":1}`)

	var cookies cdpnetwork.GetCookiesResult
	browse(t, browser, chromedp.Navigate(base+"/topics/orders"), shows("Log in"), submitForm("/login", "user=admin&password=secret"), shows("Produce record"),
		chromedp.Func(func(ctx context.Context, page *chromedp.Target) (err error) {
			cookies, err = cdp.Call(ctx, page, cdpnetwork.GetCookies, cdpnetwork.GetCookiesParams{})
			return err
		}))
	if len(cookies.Cookies) != 1 || !cookies.Cookies[0].Secure {
		t.Errorf("the session's cookie is not restricted to HTTPS: %+v", cookies.Cookies)
	}
	browse(t, browser, activate(".folded > summary"), fillIn("value", "through the proxy"), activate(produceButton), shows("Surrounding records"),
		chromedp.Navigate(base+"/topics/orders"), shows("through the proxy"), activate("[data-follow]"))
	callAsAdmin(t, b, "POST /v1/topics/orders/records unbuffered")
	browse(t, browser, shows("unbuffered"), chromedp.Navigate(base+"/access/quotas"), submitForm("/access/quotas", "user=bob&quota=producer_byte_rate&value=4321"),
		activate(confirmButton), shows("Remove…"), activate("[data-jump]"), chromedp.WaitVisible("dialog input"), chromedp.KeyEvent("orders\r"), shows("unbuffered"))

	var exported string
	browse(t, browser, evaluate(`fetch(document.querySelector("a[download]").href).then((r) => r.text())`, &exported, chromedp.EvalAwaitPromise))
	if !strings.Contains(exported, "through the proxy") || !strings.Contains(exported, `"done":true`) {
		t.Errorf("the export is %s", exported)
	}
	for _, path := range []string{"/topics", "/schemas", "/diagnostics/bundle"} {
		browse(t, browser, chromedp.Navigate(base+path))
		lines := strings.Join(footerCommands(t, browser), "\n")
		if n := strings.Count(lines, proxyHost); n == 0 || n != strings.Count(lines, base) {
			t.Errorf("the commands of %s do not use %s: %s", path, base, lines)
		}
	}
	browse(t, browser, activate(`[action="/logout"] button`), shows("Log in"), chromedp.Navigate(base+"/topics"), shows("Log in"))
}
