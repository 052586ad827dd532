package resources

import (
	"context"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/streambus/streambus/deploy/operator/internal/clientca"
)

const (
	clientCAConfig = "ssl.client.ca.certificates"
	// caLabelValue is the value of kindLabel on a CA's Secret that the operator created.
	caLabelValue = "UsersCA"
	// adoptedCA is an annotation of the CA's Secret, which names the Strimzi cluster whose CA was copied.
	adoptedCA = "streambus.io/adopted-ca"
)

// caSecretName differs from Strimzi's, because both clusters may have the same name.
func (o Options) caSecretName() string { return o.Cluster + "-users-ca" }

// applyCA returns the clients CA, after storing it in its Secret and making the brokers trust it. If neither this operator nor Strimzi has a
// CA, it generates one if required, and otherwise returns nil.
//
// Strimzi's CA is copied, because its Secrets are deleted with the Kafka resource. That happens once, so that it can be retired.
func (h *users) applyCA(ctx context.Context, s *session, required bool) (*clientca.CA, error) {
	h.caMu.Lock()
	defer h.caMu.Unlock()
	current, err := h.readCASecret(ctx, h.caSecretName())
	if err != nil {
		return nil, err
	}
	strimzi, err := h.readStrimziCA(ctx)
	if err != nil || current == nil && len(strimzi) == 0 && !required {
		return nil, err
	}
	published, err := s.clusterConfig(ctx, clientCAConfig)
	if err != nil {
		return nil, err
	}
	next := h.editSecret(current, h.caSecretName())
	adopted := next.Annotations[adoptedCA] != "" || current == nil && published != ""
	if len(strimzi) > 0 {
		next.Annotations[adoptedCA] = h.StrimziCluster
	}
	if adopted {
		strimzi = nil
	}
	if current == nil {
		if err := h.initializeCA(next, strimzi); err != nil {
			return nil, err
		}
		clientca.Trust(next.Data, []byte(published)) // the Secret was lost, and clients still have the certificates of its CA
	}
	clientca.Trust(next.Data, clientca.Certificates(strimzi))
	ca, err := clientca.Open(next.Data, h.now())
	if err != nil {
		return nil, notReady(reasonInvalidCA, "The Secret %s needs a CA's certificate in ca.crt, and its unencrypted key in ca.key: %v.", next.Name, err)
	}
	if !equality.Semantic.DeepEqual(current, next) {
		delete(h.caSecrets, next.Name) // the cache will be behind this write
	}
	if err := h.writeSecret(ctx, current, next); err != nil {
		return nil, err
	}
	return ca, s.changeClusterConfig(ctx, clientCAConfig, published, strings.TrimSpace(string(clientca.Certificates(next.Data))))
}

// readCASecret is readSecret for the Secrets that all users need. It repeats a read only if the cached metadata shows another version.
func (h *users) readCASecret(ctx context.Context, name string) (*corev1.Secret, error) {
	cached := &metav1.PartialObjectMetadata{}
	cached.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("Secret"))
	err := h.cache.Get(ctx, client.ObjectKey{Namespace: h.Namespace, Name: name}, cached)
	last, known := h.caSecrets[name]
	if known && last == nil && apierrors.IsNotFound(err) || last != nil && last.ResourceVersion == cached.ResourceVersion {
		return last.DeepCopy(), nil
	}
	secret, err := h.readSecret(ctx, name)
	if err == nil {
		h.caSecrets[name] = secret
	}
	return secret.DeepCopy(), err
}

func (h *users) initializeCA(secret *corev1.Secret, strimzi clientca.Data) error {
	secret.Labels[kindLabel] = caLabelValue
	secret.Labels[clusterLabel] = h.Cluster
	secret.Data[clientca.CACertificate] = strimzi[clientca.CACertificate]
	secret.Data[clientca.CAKey] = strimzi[clientca.CAKey]
	if _, err := clientca.Open(secret.Data, h.now()); err == nil {
		return nil
	}
	// Strimzi has no CA, or only a placeholder for its key, as is usual for external certificates.
	return clientca.Generate(secret.Data, h.caSecretName(), h.now())
}

func (h *users) readStrimziCA(ctx context.Context) (clientca.Data, error) {
	if h.StrimziCluster == "" {
		return nil, nil
	}
	certificates, err := h.readCASecret(ctx, h.StrimziCluster+"-clients-ca-cert")
	if certificates == nil || len(certificates.Data) == 0 {
		return nil, err
	}
	key, err := h.readCASecret(ctx, h.StrimziCluster+"-clients-ca")
	if key != nil {
		certificates.Data[clientca.CAKey] = key.Data[clientca.CAKey]
	}
	return certificates.Data, err
}
