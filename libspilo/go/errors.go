package spilo

// #include <spilo/spilo.h>
import "C"

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// A Code is the kind of a failure. A later library can have further codes.
type Code int

// The codes, for errors.Is.
const (
	ErrNotFound        Code = C.SPILO_NOT_FOUND        // The file, cluster or member does not exist.
	ErrConflict        Code = C.SPILO_CONFLICT         // The cluster's state does not allow the call.
	ErrSessionLost     Code = C.SPILO_SESSION_LOST     // The lease has expired, and the lock with it.
	ErrUnavailable     Code = C.SPILO_UNAVAILABLE      // A server could not be reached.
	ErrAmbiguous       Code = C.SPILO_AMBIGUOUS        // A change was sent, and may still be made.
	ErrTimedOut        Code = C.SPILO_TIMED_OUT        // The time limit has passed.
	ErrCancelled       Code = C.SPILO_CANCELLED        // The context or the object has ended.
	ErrDenied          Code = C.SPILO_DENIED           // Authentication or authorisation has failed.
	ErrProtocol        Code = C.SPILO_PROTOCOL         // A server's answer cannot be understood.
	ErrInvalidArgument Code = C.SPILO_INVALID_ARGUMENT // The call or the configuration is wrong.
	ErrUnsupported     Code = C.SPILO_UNSUPPORTED      // The store cannot do that.
	ErrCommandFailed   Code = C.SPILO_COMMAND_FAILED   // The work has begun and has failed.
)

var codeNames = map[Code]string{
	ErrNotFound: "not_found", ErrConflict: "conflict", ErrSessionLost: "session_lost",
	ErrUnavailable: "unavailable", ErrAmbiguous: "ambiguous", ErrTimedOut: "timed_out",
	ErrCancelled: "cancelled", ErrDenied: "denied", ErrProtocol: "protocol",
	ErrInvalidArgument: "invalid_argument", ErrUnsupported: "unsupported",
	ErrCommandFailed: "command_failed",
}

func (c Code) Error() string {
	if name, ok := codeNames[c]; ok {
		return name
	}
	return fmt.Sprintf("code %d", int(c))
}

// An Error is the failure of a call.
type Error struct {
	Code    Code
	Reason  Reason
	Message string // For people: the cause, and the cure if it is known. Its words can change.

	goesOn  bool  // an agent or an election continues the change
	context error // the error of the context, if that has ended
}

func (e *Error) Error() string { return e.Message }

// Is compares the error with a Code or a Reason.
func (e *Error) Is(target error) bool { return target == e.Code || target == e.Reason }

// Unwrap gives the error of the call's context, if that context has ended.
func (e *Error) Unwrap() error { return e.context }

// MayHaveChanged is false only if the failed call is known to have changed nothing. Otherwise read
// the state before you try again.
func MayHaveChanged(err error) bool {
	var e *Error
	if !errors.As(err, &e) {
		return true
	}
	_, known := codeNames[e.Code]
	return !known || e.goesOn || e.Code == ErrAmbiguous || e.Code == ErrCommandFailed
}

func newError(code Code, message string) *Error {
	return &Error{Code: code, Reason: Reason(code.Error()), Message: message}
}

func errorOf(code C.int, message *C.char) error {
	if code == C.SPILO_OK {
		return nil
	}
	reason := Reason(C.GoString(C.spilo_error_reason(message)))
	return &Error{Code: Code(code), Reason: reason, Message: C.GoString(message)}
}

// endedBy adds the state of the context to the failure of a call.
func endedBy(ctx context.Context, err error) error {
	e, failed := err.(*Error)
	if !failed {
		return err
	}
	// The library's timer can fire before that of the context.
	e.context = ctx.Err()
	if deadline, ok := ctx.Deadline(); ok && e.context == nil && !time.Now().Before(deadline) {
		<-ctx.Done()
		e.context = ctx.Err()
	}
	if e.Code == ErrCancelled && e.context == context.DeadlineExceeded {
		e.Code, e.Reason = ErrTimedOut, Reason(ErrTimedOut.Error())
	}
	return e
}
