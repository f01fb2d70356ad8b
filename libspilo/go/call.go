package spilo

/*
#cgo pkg-config: spilo-c
#include <spilo/spilo.h>
#include <stdlib.h>
*/
import "C"

import (
	"context"
	"encoding/json"
	"math"
	"runtime"
	"strings"
	"time"
	"unsafe"
)

// After a deadline, the library has this time to name the cause, such as a silent server.
const grace = 250 * time.Millisecond

// The limits of calls whose context has no deadline. The library tries a store again and again, so
// without a limit even a wrong address would never give an error.
const (
	toRead   = 10 * time.Second
	toChange = 30 * time.Second
	forever  = time.Duration(math.MaxInt64)
)

// A call holds the arguments of one C function, and frees them afterwards.
type call struct {
	ctx    context.Context
	error  **C.char
	cancel func()
	ending []func()
}

// A refusal is the panic with which a bad argument leaves a call before its C function runs.
type refusal string

func invoke(function func(*call) C.int) (err error) {
	k := &call{error: new(*C.char)}
	defer func() {
		C.spilo_free(*k.error)
		for _, end := range k.ending {
			end()
		}
	}()
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case refusal:
			err = newError(ErrInvalidArgument, string(cause))
		default:
			panic(cause)
		}
	}()
	code := function(k)
	return errorOf(code, *k.error)
}

func (k *call) atEnd(end func()) { k.ending = append(k.ending, end) }

func (k *call) limit(byDefault time.Duration) C.int64_t {
	if deadline, ok := k.ctx.Deadline(); ok {
		return milliseconds(time.Until(deadline)) + 1
	}
	return milliseconds(byDefault)
}

func (k *call) text(text string) *C.char {
	// C would cut the text there. The message leaves the text out, because it can be a password.
	if strings.ContainsRune(text, 0) {
		panic(refusal("a text contains a NUL character; remove that character"))
	}
	copied := C.CString(text)
	k.atEnd(func() { C.free(unsafe.Pointer(copied)) })
	return copied
}

func (k *call) optional(text string) *C.char {
	if text == "" {
		return nil
	}
	return k.text(text)
}

// list ends with null.
func (k *call) list(texts []string) **C.char {
	list := make([]*C.char, len(texts)+1)
	for i, text := range texts {
		list[i] = k.text(text)
	}
	return &list[0]
}

// options takes names and values in turn, and leaves out the empty values.
func (k *call) options(pairs ...string) **C.char {
	var set []string
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			set = append(set, pairs[i], pairs[i+1])
		}
	}
	return k.list(set)
}

func (k *call) json(object map[string]any) *C.char {
	if object == nil {
		return k.text("{}")
	}
	text, err := json.Marshal(object)
	if err != nil {
		panic(refusal("a value cannot be written as JSON: " + err.Error()))
	}
	return k.text(string(text))
}

// output is the argument for a text that the C function returns.
func (k *call) output(take func(string)) **C.char {
	slot := new(*C.char)
	k.atEnd(func() {
		take(C.GoString(*slot))
		C.spilo_free(*slot)
	})
	return slot
}

func (k *call) textInto(out *string) **C.char {
	return k.output(func(text string) { *out = text })
}

func (k *call) linesInto(out *[]string) **C.char {
	return k.output(func(text string) { *out = lines(text) })
}

// A kind has the functions that each type of handle has in C.
type kind[P any] struct {
	clone  func(P, *P, **C.char) C.int
	cancel func(P)
	close  func(P)
}

// A handle is a client, or a clone of an agent or of an election. Freeing it ends nothing, so the
// garbage collector does that, and no call needs a lock.
type handle[P any] struct {
	kind    *kind[P]
	pointer P
}

func (of *kind[P]) own(pointer P) *handle[P] {
	h := &handle[P]{of, pointer}
	runtime.SetFinalizer(h, func(h *handle[P]) { h.kind.close(h.pointer) })
	return h
}

// now runs a function that does not block.
func (h *handle[P]) now(function func(P, *call) C.int) error {
	defer runtime.KeepAlive(h)
	return invoke(func(k *call) C.int { return function(h.pointer, k) })
}

func (h *handle[P]) clone() (clone P, err error) {
	out := new(P)
	err = h.now(func(p P, k *call) C.int { return h.kind.clone(p, out, k.error) })
	return *out, err
}

// call runs a blocking function on a clone, so that the end of ctx cancels only this call. The
// function stays on this goroutine: the library must recognise the thread of a callback, or a
// callback that stops its agent would wait for itself.
func (h *handle[P]) call(ctx context.Context, function func(P, *call) C.int) error {
	if err := ctx.Err(); err != nil {
		return endedBy(ctx, newError(ErrCancelled, "the call has not begun: "+err.Error()))
	}
	clone, err := h.clone()
	if err != nil {
		return err
	}
	defer h.kind.close(clone)
	cancel := func() { h.kind.cancel(clone) }
	defer whenEnded(ctx, cancel)()

	return endedBy(ctx, invoke(func(k *call) C.int {
		k.ctx, k.cancel = ctx, cancel
		return function(clone, k)
	}))
}

// whenEnded calls cancel after the end of ctx, but never after release has returned.
func whenEnded(ctx context.Context, cancel func()) (release func()) {
	released := make(chan struct{})
	go func() {
		select {
		case <-released:
			return
		case <-ctx.Done():
		}
		if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
			select {
			case <-released:
				return
			case <-time.After(grace):
			}
		}
		cancel()
		<-released
	}()
	return func() { released <- struct{}{} }
}
