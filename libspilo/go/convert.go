package spilo

// #include <spilo/spilo.h>
import "C"

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"time"
	"unsafe"
)

// LibraryVersion is the version of the loaded C library, such as "0.6.0".
func LibraryVersion() string {
	number := C.spilo_version()
	return fmt.Sprintf("%d.%d.%d", number/10000, number/100%100, number%100)
}

func milliseconds(duration time.Duration) C.int64_t { return C.int64_t(duration.Milliseconds()) }

func duration(ms C.int64_t) time.Duration { return time.Duration(ms) * time.Millisecond }

func date(ms C.int64_t) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(ms))
}

// secondsOption and switchOption give the empty text for an option that is not set.
func secondsOption(duration time.Duration) string {
	if duration == 0 {
		return ""
	}
	return fmt.Sprintf("%.0f", math.Ceil(duration.Seconds()))
}

func switchOption(on bool) string {
	if on {
		return "1"
	}
	return ""
}

func flag(bit C.unsigned, on bool) C.unsigned {
	if on {
		return bit
	}
	return 0
}

func lines(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })
}

// texts copies a list that ends with null.
func texts(list **C.char) (out []string) {
	for ; *list != nil; list = (**C.char)(unsafe.Add(unsafe.Pointer(list), unsafe.Sizeof(*list))) {
		out = append(out, C.GoString(*list))
	}
	return out
}

func rows[Row, Value any](list *Row, count C.size_t, convert func(Row) Value) (out []Value) {
	for _, row := range unsafe.Slice(list, count) {
		out = append(out, convert(row))
	}
	return out
}

// named also accepts a number of a later library.
func named[Name ~string](names map[C.int]Name, number C.int) Name {
	if name, ok := names[number]; ok {
		return name
	}
	return "unknown"
}

func decode(text string, value any) error {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber() // a float would round a large setting
	if err := decoder.Decode(value); err != nil {
		return newError(ErrProtocol, "the library's answer cannot be read: "+err.Error())
	}
	return nil
}
