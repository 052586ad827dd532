package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	saslscram "github.com/twmb/franz-go/pkg/sasl/scram"
	"github.com/xdg-go/scram"
)

// login is how a library logs in, in librdkafka's properties. The other libraries make the same of them.
type login map[string]string

// secure is a library that can log in.
type secure interface {
	logIn(bootstrap []string, l login) error
}

// tls returns nil for a listener without TLS.
func (l login) tls() (*tls.Config, error) {
	if !strings.HasSuffix(strings.ToLower(l["security.protocol"]), "ssl") {
		return nil, nil
	}
	ca, err := os.ReadFile(l["ssl.ca.location"])
	if err != nil {
		return nil, err
	}
	c := &tls.Config{RootCAs: x509.NewCertPool()}
	c.RootCAs.AppendCertsFromPEM(ca)
	if path := l["ssl.certificate.location"]; path != "" {
		own, err := tls.LoadX509KeyPair(path, l["ssl.key.location"])
		if err != nil {
			return nil, err
		}
		c.Certificates = []tls.Certificate{own}
	}
	return c, nil
}

// token asks the issuer for a token, as librdkafka does by itself.
func (l login) token(ctx context.Context) (string, error) {
	form := url.Values{"grant_type": {"client_credentials"}}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, l["sasl.oauthbearer.token.endpoint.url"], strings.NewReader(form.Encode()))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.SetBasicAuth(l["sasl.oauthbearer.client.id"], l["sasl.oauthbearer.client.secret"])
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	var given struct {
		Token string `json:"access_token"`
	}
	if err := json.NewDecoder(resp.Body).Decode(&given); err != nil {
		return "", fmt.Errorf("the issuer says %s: %w", resp.Status, err)
	}
	return given.Token, nil
}

func (f *franz) logIn(bootstrap []string, l login) error {
	if err := f.close(); err != nil {
		return err
	}
	*f = *newFranz(bootstrap)
	config, err := l.tls()
	if err != nil {
		return err
	}
	if config != nil {
		f.access = append(f.access, kgo.DialTLSConfig(config))
	}
	user, password := l["sasl.username"], l["sasl.password"]
	byScram := saslscram.Auth{User: user, Pass: password, IsToken: l["tokenauth"] == "true"}
	switch l["sasl.mechanism"] {
	case "PLAIN":
		f.access = append(f.access, kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism()))
	case "SCRAM-SHA-256":
		f.access = append(f.access, kgo.SASL(byScram.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		f.access = append(f.access, kgo.SASL(byScram.AsSha512Mechanism()))
	case "OAUTHBEARER":
		f.access = append(f.access, kgo.SASL(oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
			token, err := l.token(ctx)
			return oauth.Auth{Token: token}, err
		})))
	}
	return nil
}

func (s *shopify) logIn(bootstrap []string, l login) error {
	if l["tokenauth"] != "" {
		return fmt.Errorf("delegation tokens: %w", errUnsupported)
	}
	if err := s.close(); err != nil {
		return err
	}
	*s = *newSarama(bootstrap, s.name)
	config, err := l.tls()
	if err != nil {
		return err
	}
	s.access = func(c *sarama.Config) {
		c.Net.TLS.Enable, c.Net.TLS.Config = config != nil, config
		mechanism := l["sasl.mechanism"]
		c.Net.SASL.Enable, c.Net.SASL.Mechanism = mechanism != "", sarama.SASLMechanism(mechanism)
		c.Net.SASL.User, c.Net.SASL.Password = l["sasl.username"], l["sasl.password"]
		c.Net.SASL.TokenProvider = l
		c.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &saramaScram{hash: mechanism} }
	}
	return nil
}

// Token is sarama.AccessTokenProvider's.
func (l login) Token() (*sarama.AccessToken, error) {
	token, err := l.token(context.Background())
	return &sarama.AccessToken{Token: token}, err
}

// saramaScram is what Sarama's examples make of xdg-go/scram.
type saramaScram struct {
	hash string
	*scram.ClientConversation
}

func (s *saramaScram) Begin(user, password, as string) error {
	hash := scram.SHA512
	if s.hash == "SCRAM-SHA-256" {
		hash = scram.SHA256
	}
	client, err := hash.NewClient(user, password, as)
	if err == nil {
		s.ClientConversation = client.NewConversation()
	}
	return err
}

func (k *kcat) logIn(bootstrap []string, l login) error {
	if l["tokenauth"] != "" {
		return fmt.Errorf("delegation tokens: %w", errUnsupported)
	}
	k.bootstrap, k.access = strings.Join(bootstrap, ","), nil
	for name, value := range l {
		k.access = append(k.access, "-X", name+"="+value)
	}
	return nil
}
