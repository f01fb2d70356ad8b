// Calls PostgreSQL's built-in functions from C, and puts functions of the module in their place.
#include "module.h"

#include <sys/mman.h>
#include <unistd.h>

#include "executor/executor.h"
#include "funcapi.h"
#include "utils/fmgrtab.h"
#include "utils/tuplestore.h"

// No hook sees the arguments of a built-in function, and the module creates nothing in a database. So
// the postmaster changes the entry in PostgreSQL's table of functions. The page stays writable,
// because other data can lie on it.
void wrap_builtin(PGFunction original, PGFunction wrapper) {
  const uintptr_t page_size = sysconf(_SC_PAGESIZE);
  for (int at = 0; at < fmgr_nbuiltins; at++) {
    PGFunction* entry = unconstify(PGFunction*, &fmgr_builtins[at].func);
    if (*entry != original) continue;
    if (mprotect((void*)((uintptr_t)entry & -page_size), page_size, PROT_READ | PROT_WRITE) != 0)
      elog(FATAL, "could not wrap the function %s: %m", fmgr_builtins[at].funcName);
    *entry = wrapper;
  }
}

static void read_stored_rows(ReturnSetInfo* result, RowUse use, void* argument) {
  TupleTableSlot* slot = MakeSingleTupleTableSlot(result->setDesc, &TTSOpsMinimalTuple);
  while (tuplestore_gettupleslot(result->setResult, true, false, slot)) {
    slot_getallattrs(slot);
    use(slot->tts_values, argument);
  }
  ExecDropSingleTupleTableSlot(slot);
  tuplestore_end(result->setResult);
}

// A function returns its rows one by one or in a tuplestore. A new version of PostgreSQL can change that.
void for_each_row(Oid oid, RowUse use, void* argument) {
  LOCAL_FCINFO(call, 0);
  ReturnSetInfo result = {.type = T_ReturnSetInfo,
                          .allowedModes = SFRM_ValuePerCall | SFRM_Materialize,
                          .returnMode = SFRM_ValuePerCall};
  FmgrInfo function;
  Oid type;

  fmgr_info(oid, &function);
  const bool is_scalar = get_func_result_type(oid, &type, &result.expectedDesc) == TYPEFUNC_SCALAR;
  if (is_scalar)
    result.expectedDesc = BuildDescFromLists(list_make1(makeString("value")),
                                             list_make1_oid(type),
                                             list_make1_int(-1),
                                             list_make1_oid(InvalidOid));
  result.econtext = CreateStandaloneExprContext();
  InitFunctionCallInfoData(*call, &function, 0, InvalidOid, NULL, (Node*)&result);

  Datum value = FunctionCallInvoke(call);
  if (result.setResult != NULL) read_stored_rows(&result, use, argument);
  while (result.returnMode == SFRM_ValuePerCall && result.isDone != ExprEndResult) {
    Datum columns[2] = {value};
    bool is_null;
    // DatumGetHeapTupleHeader() is a function that only newer minor versions have.
    for (int at = 0; !is_scalar && at < 2; at++)
      columns[at] = GetAttributeByNum((HeapTupleHeader)PG_DETOAST_DATUM(value), at + 1, &is_null);
    use(columns, argument);
    value = FunctionCallInvoke(call);
  }
  FreeExprContext(result.econtext, true);
}
