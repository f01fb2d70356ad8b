package tests

import (
	"context"
	"errors"
	"net"
	"reflect"
	"testing"
	"time"
)

const patience = 3 * time.Minute // enough for the slowest machine

func patient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	t.Cleanup(cancel)
	return ctx
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func only[T any](_ T, err error) error { return err }

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func is(t *testing.T, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Fatalf("%#v is not %q", err, target)
		}
	}
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}

func until(t *testing.T, condition func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !condition(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the condition was not reached in time")
		}
	}
}

func next[T any](t *testing.T, values <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-values:
	case <-time.After(patience):
		t.Fatal("no value has come in time")
	}
	return value
}

// silentStore gives the URL of a server that never answers, and a channel that tells each request.
func silentStore(t *testing.T) (string, <-chan bool) {
	server := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { server.Close() })
	asked := make(chan bool, 100)
	go func() {
		for {
			connection, err := server.Accept()
			if err != nil {
				return
			}
			defer connection.Close()
			if _, err := connection.Read(make([]byte, 1)); err == nil {
				asked <- true
			}
		}
	}()
	return "etcd3://" + server.Addr().String(), asked
}
