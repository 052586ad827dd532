package cli

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/text/textfile"
)

// CertOptions describe the certificate to create.
type CertOptions struct {
	Dir      string // directory of the CA's files and of all certificates
	Name     string // the common name, and the base name of the files
	Hosts    []string
	Days     int
	Password string // of the PKCS12 file
	Replace  bool   // overwrite an existing certificate of that name
	Now      time.Time
}

// Cert describes a created certificate.
type Cert struct {
	Subject  string     `json:"subject"`
	Hosts    []string   `json:"hosts,omitempty"`
	Expires  time.Time  `json:"expires"`
	Files    []CertFile `json:"files"`
	Settings []string   `json:"settings,omitempty"` // of a broker that uses it
}

// CertFile is one of the files of a certificate.
type CertFile struct {
	Purpose string `json:"purpose"`
	Path    string `json:"path"`
	data    []byte
}

// The files of a CA. Its key is never overwritten, because that would invalidate the certificates that it has signed.
const (
	authorityFile  = "ca"
	clockTolerance = time.Hour // certificates are backdated to allow for clock skew
)

// CreateAuthority creates a certificate authority (CA): ca.key signs certificates, and ca.pem and ca.p12 are trust stores.
func CreateAuthority(o CertOptions) (*Cert, error) {
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: o.Name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	c, key, err := sign(template, nil, nil, o)
	if err != nil {
		return nil, err
	}
	keyText, err := keyPEM(key)
	if err != nil {
		return nil, err
	}
	java, err := pkcs12.Modern2023.EncodeTrustStore([]*x509.Certificate{c}, o.Password)
	if err != nil {
		return nil, err
	}
	o.Name, o.Replace = authorityFile, false
	created := &Cert{Subject: c.Subject.String(), Expires: c.NotAfter}
	return created, created.write(o, []CertFile{
		{"key of the authority, keep it secret", ".key", keyText},
		{"trust store", ".pem", certificatePEM(c)},
		{"trust store for Java, password " + o.Password, ".p12", java},
	})
}

// CreateCertificate creates a key and a certificate signed by the CA in the same directory. It is valid for both brokers and clients.
func CreateCertificate(o CertOptions) (*Cert, error) {
	if o.Name == authorityFile || o.Name != filepath.Base(o.Name) {
		return nil, &operations.UsageError{Err: fmt.Errorf("invalid certificate name %q", o.Name)}
	}
	authority, authorityKey, err := readAuthority(o.Dir)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: o.Name}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range o.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	c, key, err := sign(template, authority, authorityKey, o)
	if err != nil {
		return nil, err
	}
	keyText, err := keyPEM(key)
	if err != nil {
		return nil, err
	}
	java, err := pkcs12.Modern2023.Encode(key, c, []*x509.Certificate{authority}, o.Password)
	if err != nil {
		return nil, err
	}
	created := &Cert{Subject: c.Subject.String(), Hosts: o.Hosts, Expires: c.NotAfter}
	text := append(append(keyText, certificatePEM(c)...), certificatePEM(authority)...)
	if err := created.write(o, []CertFile{{"key store", ".pem", text}, {"key store for Java, password " + o.Password, ".p12", java}}); err != nil {
		return nil, err
	}
	created.Settings = []string{
		"ssl.keystore.location=" + created.Files[0].Path,
		"ssl.truststore.location=" + filepath.Join(filepath.Dir(created.Files[0].Path), authorityFile+".pem"),
	}
	return created, nil
}

// sign generates a key and its certificate, which is self-signed if authority is nil.
func sign(template, authority *x509.Certificate, authorityKey *ecdsa.PrivateKey, o CertOptions) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	if authority == nil {
		authority, authorityKey = template, key
	}
	if template.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)); err != nil {
		return nil, nil, err
	}
	template.NotBefore, template.NotAfter = o.Now.Add(-clockTolerance), o.Now.AddDate(0, 0, o.Days)
	der, err := x509.CreateCertificate(rand.Reader, template, authority, key.Public(), authorityKey)
	if err != nil {
		return nil, nil, err
	}
	c, err := x509.ParseCertificate(der)
	return c, key, err
}

func readAuthority(dir string) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	var der [2][]byte
	for i, name := range []string{authorityFile + ".pem", authorityFile + ".key"} {
		path := filepath.Join(dir, name)
		text, err := textfile.Read(os.ReadFile, path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil, fmt.Errorf("%s does not exist: create a CA first with streambus cert create-ca", path)
		}
		if err != nil {
			return nil, nil, err
		}
		block, _ := pem.Decode(text)
		if block == nil {
			return nil, nil, fmt.Errorf("%s is not PEM", path)
		}
		der[i] = block.Bytes
	}
	c, err := x509.ParseCertificate(der[0])
	if err != nil {
		return nil, nil, err
	}
	key, err := x509.ParsePKCS8PrivateKey(der[1])
	if err != nil {
		return nil, nil, err
	}
	own, ok := key.(*ecdsa.PrivateKey)
	if !ok || !own.PublicKey.Equal(c.PublicKey) {
		return nil, nil, fmt.Errorf("the CA key and certificate in %s do not match", dir)
	}
	return c, own, nil
}

func certificatePEM(c *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})
}

func keyPEM(key *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

// write writes all files, or none if one exists and must not be replaced. On entry, each Path is only an extension.
func (c *Cert) write(o CertOptions, files []CertFile) error {
	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return err
	}
	for i := range files {
		files[i].Path = filepath.Join(dir, o.Name+files[i].Path)
		if _, err := os.Lstat(files[i].Path); err == nil && !o.Replace {
			if o.Name == authorityFile {
				return fmt.Errorf("%s exists; replacing it would invalidate all certificates signed by this CA", files[i].Path)
			}
			return fmt.Errorf("%s exists; use --replace to overwrite it", files[i].Path)
		}
	}
	for _, f := range files {
		// A broker may read the file at any moment, so it must be replaced atomically.
		mode := os.FileMode(0o600)
		if o.Name == authorityFile && !strings.HasSuffix(f.Path, ".key") {
			mode = 0o644 // the CA certificate is public
		}
		if err := os.WriteFile(f.Path+".new", f.data, mode); err != nil {
			return err
		}
		if err := os.Rename(f.Path+".new", f.Path); err != nil {
			return err
		}
	}
	c.Files = files
	return nil
}

// WriteTable prints the certificate's details, and the settings for a broker.
func (c *Cert) WriteTable(w io.Writer) error {
	t := NewTableWriter(w)
	t.Row("subject", c.Subject)
	if len(c.Hosts) > 0 {
		t.Row("hosts", strings.Join(c.Hosts, ", "))
	}
	t.Row("expires", c.Expires.Format(time.DateOnly))
	for _, f := range c.Files {
		t.Row(f.Purpose, f.Path)
	}
	if err := t.Flush(); err != nil || len(c.Settings) == 0 {
		return err
	}
	_, err := fmt.Fprintf(w, "\nIn a broker's server.properties:\n%s\n", strings.Join(c.Settings, "\n"))
	return err
}
