package spilo

// #include <spilo/spilo.h>
import "C"

import (
	"context"
	"fmt"
	"unsafe"
)

// AnyCluster stands in place of a cluster's name. Such a client serves only for Clusters and
// ForCluster.
const AnyCluster = C.SPILO_ANY_CLUSTER

// A Client shows and operates one cluster, as spiloctl does. It holds only settings, and needs no
// Close. Each call opens its own connections, so follow a cluster with Watch.
type Client struct {
	handle *handle[cClient]
}

type cClient = *C.spilo_client

var clients = &kind[cClient]{
	clone:  func(h cClient, out *cClient, e **C.char) C.int { return C.spilo_client_clone(h, out, e) },
	cancel: func(h cClient) { C.spilo_client_cancel(h) },
	close:  func(h cClient) { C.spilo_client_close(h) },
}

// Access tells how a client proves its identity to one kind of server, and which servers it trusts.
type Access struct {
	User        string
	Password    string // For Consul: the ACL token, without a user.
	CAFile      string // Empty: the CA certificates of the system.
	CertFile    string
	KeyFile     string
	KeyPassword string
}

// Format keeps the passwords out of logs.
func (a Access) Format(out fmt.State, _ rune) {
	fmt.Fprintf(out, "{User:%s CAFile:%s CertFile:%s KeyFile:%s}",
		a.User, a.CAFile, a.CertFile, a.KeyFile)
}

func (a Access) pairs(prefix string) []string {
	return []string{
		prefix + "user", a.User, prefix + "password", a.Password, prefix + "ca_file", a.CAFile,
		prefix + "cert_file", a.CertFile, prefix + "key_file", a.KeyFile,
		prefix + "key_password", a.KeyPassword,
	}
}

// ClientOptions has what ClientFromURL needs beyond the URL.
type ClientOptions struct {
	Members  Access // For the REST interfaces.
	Store    Access // For etcd, Consul or ZooKeeper.
	StoreTLS bool   // Each file in Store implies it.
}

// ClientFromFile reads the file of a node or of spiloctl, and the variables SPILO_* and PATRONI_*.
// If cluster is empty, the file names the cluster. The client does not connect yet.
func ClientFromFile(path, cluster string) (*Client, error) {
	var made cClient
	err := invoke(func(k *call) C.int {
		return C.spilo_client_from_file(k.text(path), k.optional(cluster), &made, k.error)
	})
	return newClient(made, err)
}

// ClientFromURL makes a client for a store such as etcd3://10.0.0.1:2379/namespace. The client does
// not connect yet.
func ClientFromURL(url, cluster string, o ClientOptions) (*Client, error) {
	pairs := append(o.Members.pairs("members."), o.Store.pairs("store.")...)
	pairs = append(pairs, "store_tls", switchOption(o.StoreTLS))
	var made cClient
	err := invoke(func(k *call) C.int {
		options := k.options(pairs...)
		return C.spilo_client_from_url(k.text(url), k.text(cluster), options, &made, k.error)
	})
	return newClient(made, err)
}

func newClient(made cClient, err error) (*Client, error) {
	if err != nil {
		return nil, err
	}
	return &Client{clients.own(made)}, nil
}

// ForCluster makes a client of another cluster in the same store.
func (c *Client) ForCluster(cluster string) (*Client, error) {
	var made cClient
	err := c.handle.now(func(h cClient, k *call) C.int {
		return C.spilo_client_for_cluster(h, k.text(cluster), &made, k.error)
	})
	return newClient(made, err)
}

// WithReason makes a client whose changes have this reason in Events.
func (c *Client) WithReason(reason string) (*Client, error) {
	var made cClient
	err := c.handle.now(func(h cClient, k *call) C.int {
		return C.spilo_client_with_reason(h, k.text(reason), &made, k.error)
	})
	return newClient(made, err)
}

// Cluster is the name of the cluster, or AnyCluster.
func (c *Client) Cluster() (name string) {
	err := c.handle.now(func(h cClient, k *call) C.int {
		return C.spilo_client_cluster(h, k.textInto(&name), k.error)
	})
	if err != nil {
		panic(err) // the process has no free memory
	}
	return name
}

// Clusters lists the clusters in this client's store and namespace, in alphabetical order.
func (c *Client) Clusters(ctx context.Context) ([]string, error) {
	var found *C.spilo_names
	err := c.handle.call(ctx, func(h cClient, k *call) C.int {
		return C.spilo_client_clusters(h, k.limit(toRead), &found, k.error)
	})
	if err != nil {
		return nil, err
	}
	defer C.spilo_names_free(found)
	var names []string
	for _, name := range unsafe.Slice(found.names, found.count) {
		names = append(names, C.GoString(name))
	}
	return names, nil
}
