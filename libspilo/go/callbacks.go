package spilo

/*
#include <spilo/spilo.h>
#include <stdlib.h>

extern void spiloGoPhase(void*, char*, char*, char*, int64_t);
extern void spiloGoChange(void*, int, spilo_state*, char*);
extern void spiloGoRole(void*, int, int);
extern void spiloGoLog(void*, int, char*);
extern void spiloGoDemotion(void*, char*);
extern void spiloGoEvent(void*, int, uint64_t);
extern void spiloGoLeader(void*, char*);
*/
import "C"

import (
	"runtime/cgo"
	"unsafe"
)

var (
	onPhase    = C.spilo_on_phase(C.spiloGoPhase)
	onChange   = C.spilo_on_change(C.spiloGoChange)
	onRole     = C.spilo_on_role(C.spiloGoRole)
	onLog      = C.spilo_on_log(C.spiloGoLog)
	onDemotion = C.spilo_on_demotion(C.spiloGoDemotion)
	onEvent    = C.spilo_on_event(C.spiloGoEvent)
	onLeader   = C.spilo_on_leader(C.spiloGoLeader)
)

// newCell makes the `context` of a callback. It is C's memory: C must not keep a pointer of Go.
func newCell(value any) unsafe.Pointer {
	cell := C.malloc(C.sizeof_uintptr_t)
	*(*cgo.Handle)(cell) = cgo.NewHandle(value)
	return cell
}

func freeCell(cell unsafe.Pointer) {
	(*cgo.Handle)(cell).Delete()
	C.free(cell)
}

func inCell[T any](cell unsafe.Pointer) T { return (*cgo.Handle)(cell).Value().(T) }

// phases makes the `context` for onPhase. A panic must not unwind the library's frames, so it
// cancels the call, and continues when the C function has returned.
func (k *call) phases(report func(Phase)) unsafe.Pointer {
	var cause any
	cell := newCell(func(phase Phase) {
		if report == nil || cause != nil {
			return
		}
		defer func() {
			if cause = recover(); cause != nil {
				k.cancel()
			}
		}()
		report(phase)
	})
	k.atEnd(func() {
		freeCell(cell)
		if cause != nil {
			panic(cause)
		}
	})
	return cell
}

//export spiloGoPhase
func spiloGoPhase(cell unsafe.Pointer, member, name, sentence *C.char, after C.int64_t) {
	phase := Phase{C.GoString(member), C.GoString(name), C.GoString(sentence), duration(after)}
	inCell[func(Phase)](cell)(phase)
}

//export spiloGoChange
func spiloGoChange(cell unsafe.Pointer, code C.int, state *C.spilo_state, message *C.char) {
	change := Change{Err: errorOf(code, message)}
	if change.Err == nil {
		change.State = stateOf(state)
	}
	// The callbacks of a watch come one at a time, so the channel has room afterwards.
	changes := inCell[chan Change](cell)
	select {
	case <-changes:
	default:
	}
	changes <- change
}

//export spiloGoRole
func spiloGoRole(cell unsafe.Pointer, from, to C.int) {
	if tell := inCell[AgentOptions](cell).OnRole; tell != nil {
		tell(named(roles, from), named(roles, to))
	}
}

//export spiloGoLog
func spiloGoLog(cell unsafe.Pointer, severity C.int, message *C.char) {
	inCell[AgentOptions](cell).OnLog(named(severities, severity), C.GoString(message))
}

//export spiloGoDemotion
func spiloGoDemotion(cell unsafe.Pointer, reason *C.char) {
	inCell[AgentOptions](cell).BeforeDemotion(C.GoString(reason))
}

//export spiloGoEvent
func spiloGoEvent(cell unsafe.Pointer, event C.int, token C.uint64_t) {
	if tell := inCell[ElectionOptions](cell).OnEvent; tell != nil {
		tell(named(events, event), uint64(token))
	}
}

//export spiloGoLeader
func spiloGoLeader(cell unsafe.Pointer, leader *C.char) {
	inCell[ElectionOptions](cell).OnLeader(C.GoString(leader))
}
