package spilo

// #include <spilo/spilo.h>
import "C"

import (
	"context"
	"sync/atomic"
	"unsafe"
)

// A service is what Agent and Election share. Closing the original handle ends it, so all calls use
// a clone, which stays valid.
type service[P any] struct {
	*handle[P]
	original P
	cell     unsafe.Pointer // of the options, which have the callbacks
	closed   atomic.Bool
}

func (s *service[P]) open(of *kind[P], options any, open func(*P, *call) C.int) error {
	original, clone := new(P), new(P)
	if err := invoke(func(k *call) C.int { return open(original, k) }); err != nil {
		return err
	}
	if err := invoke(func(k *call) C.int { return of.clone(*original, clone, k.error) }); err != nil {
		of.close(*original)
		return err
	}
	s.handle, s.original, s.cell = of.own(*clone), *original, newCell(options)
	return nil
}

// close lets only its first caller wait: the second one can be a callback that the first waits for.
// Unlike the closing in C, stop delivers the last callbacks.
func (s *service[P]) close(stop func() error) error {
	if s.closed.Swap(true) {
		return nil
	}
	err := stop()
	s.kind.close(s.original)
	freeCell(s.cell)
	return err
}

// change is call for a change that the service continues after the deadline.
func (s *service[P]) change(ctx context.Context, function func(P, *call) C.int) error {
	timedOut := false
	err := s.call(ctx, func(h P, k *call) C.int {
		code := function(h, k)
		timedOut = code == C.SPILO_TIMED_OUT
		return code
	})
	if timedOut {
		err.(*Error).goesOn = true
	}
	return err
}
