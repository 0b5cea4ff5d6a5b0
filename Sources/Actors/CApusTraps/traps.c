#define _GNU_SOURCE
#include "CApusTraps.h"
#include "internal.h"
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#if defined(__linux__)
#include <link.h>
#endif
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#if defined(__linux__)
#include <sys/syscall.h>
#include <ucontext.h>
#include <unwind.h>
#endif

static const int traps[] = {SIGILL, SIGTRAP, SIGFPE, SIGABRT, SIGSEGV, SIGBUS};
enum { trap_count = sizeof(traps) / sizeof(traps[0]), signal_stack_bytes = 64 << 10, fatal_seconds = 5 };
enum { kept_stack_bytes = 256 << 10 };

static struct sigaction earlier[trap_count];
static int bell[2] = {-1, -1};
__thread struct apus_actor_thread *apus_thread_here;

/// The message that glibc sets before it aborts on memory corruption. Swift's runtime does not set it.
static char **abort_message;

bool apus_check_abort_message(void) {
    char **message = dlsym(RTLD_DEFAULT, "__abort_msg");
    // The process has not aborted, so the message must be unset.
    if (message != NULL && *message == NULL) abort_message = message;
    return abort_message != NULL;
}

/// A function of the Swift runtime that only reads thread-local storage. The identity is NULL for code that
/// is not isolated to an actor. `dlsym` would not find it in a static runtime, and C programs lack it.
struct serial_executor { void *identity; uintptr_t implementation; };
extern __attribute__((swiftcall, weak)) struct serial_executor swift_task_getCurrentExecutor(void);

bool apus_thread_is_in_swift_actor(void) {
    if (!apus_assumption_holds(APUS_CURRENT_EXECUTOR)) return false;
    return swift_task_getCurrentExecutor != NULL && swift_task_getCurrentExecutor().identity != NULL;
}

#if defined(__linux__)
/// The code of the C library, its loader and the allocator, which can be a separate, preloaded library. A
/// thread that stops there may leave a lock held.
struct code_range { uintptr_t low, high; };
enum { library_count = 3 };
static struct code_range libraries[library_count];

static bool is_in_library(uintptr_t code) {
    for (int index = 0; index < library_count; index++) {
        if (code >= libraries[index].low && code < libraries[index].high) return true;
    }
    return false;
}

static uintptr_t program_counter(const ucontext_t *context) {
#if defined(__x86_64__)
    return (uintptr_t)context->uc_mcontext.gregs[REG_RIP];
#elif defined(__aarch64__)
    return (uintptr_t)context->uc_mcontext.pc;
#else
    return 0;
#endif
}

static uintptr_t frame_pointer(const ucontext_t *context) {
#if defined(__x86_64__)
    return (uintptr_t)context->uc_mcontext.gregs[REG_RBP];
#elif defined(__aarch64__)
    return (uintptr_t)context->uc_mcontext.regs[29];
#else
    return 0;
#endif
}

struct stack_position {
    uintptr_t code, frame;
    bool has_passed_handler;
    /// The caller's stack pointer, which is the end of the library's frames.
    uintptr_t stack;
};

static _Unwind_Reason_Code find_caller_of_library(struct _Unwind_Context *context, void *argument) {
    struct stack_position *position = argument;
    uintptr_t code = _Unwind_GetIP(context);
    if (code == position->code) position->has_passed_handler = true;
    if (!position->has_passed_handler || is_in_library(code)) return _URC_NO_REASON;
    position->code = code - 1;
    position->stack = _Unwind_GetCFA(context);
#if defined(__x86_64__)
    position->frame = _Unwind_GetGR(context, 6);
#elif defined(__aarch64__)
    position->frame = _Unwind_GetGR(context, 29);
#endif
    return _URC_END_OF_STACK;
}

/// Follows frame pointers while they ascend the stack between `low` and `high`. Stores the address of each
/// call, and returns their number.
static int follow_frames(uintptr_t frame, uintptr_t low, uintptr_t high, uintptr_t *calls, int capacity) {
    int count = 0;
    while (count < capacity) {
        if (frame < low || frame > high - 16 || frame % sizeof(void *)) break;
        uintptr_t next = ((uintptr_t *)frame)[0];
        // An asynchronous function marks its frame by the highest bits of the link.
        next &= ~((uintptr_t)0xF << 60);
        // Subtract one from the return address, so that it resolves to the line of the call.
        calls[count++] = ((uintptr_t *)frame)[1] - 1;
        if (next <= frame) break;
        frame = next;
    }
    return count;
}

/// Records a backtrace of the thread.
static void note_frames(struct apus_actor_thread *thread, int signal, const ucontext_t *context) {
    struct stack_position position = {.code = program_counter(context), .frame = frame_pointer(context)};
    // The C library omits frame pointers, so unwinding from `abort` needs the unwind tables.
    if (signal == SIGABRT) _Unwind_Backtrace(find_caller_of_library, &position);
    thread->frames[0] = position.code;
    thread->frame_count = 1;
    if (thread->stack_high == 0 || !apus_assumption_holds(APUS_FRAME_POINTERS)) return;
    int capacity = (int)(sizeof(thread->frames) / sizeof(thread->frames[0])) - 1;
    thread->frame_count +=
        follow_frames(position.frame, thread->stack_low, thread->stack_high, thread->frames + 1, capacity);
}

/// The calls that the unwind tables report, starting with the call of the unwinder itself.
struct unwound_calls {
    uintptr_t calls[1 + APUS_SAMPLE_FRAMES];
    int count;
    /// The stack pointer of the outermost caller.
    uintptr_t stack;
};

static _Unwind_Reason_Code note_call(struct _Unwind_Context *context, void *argument) {
    struct unwound_calls *unwound = argument;
    unwound->calls[unwound->count++] = _Unwind_GetIP(context) - 1;
    unwound->stack = _Unwind_GetCFA(context);
    return unwound->count > APUS_SAMPLE_FRAMES ? _URC_END_OF_STACK : _URC_NO_REASON;
}

__attribute__((noinline)) int apus_frames_matching_unwinder(void) {
    struct unwound_calls unwound = {.count = 0};
    _Unwind_Backtrace(note_call, &unwound);
    if (unwound.count <= APUS_SAMPLE_FRAMES) return 0;
    uintptr_t frame = (uintptr_t)__builtin_frame_address(0);
    uintptr_t calls[APUS_SAMPLE_FRAMES];
    int count = follow_frames(frame, frame, unwound.stack, calls, APUS_SAMPLE_FRAMES);
    int matching = 0;
    while (matching < count && calls[matching] == unwound.calls[1 + matching]) matching++;
    return matching;
}
#endif

/// Whether the process can continue after the signal. Memory is intact if the cause is a Swift runtime check
/// or a stack overflow.
static bool may_go_on(const struct apus_actor_thread *thread, int signal, const siginfo_t *info,
                      const void *context) {
#if !defined(__linux__)
    (void)thread, (void)info, (void)context;
#endif
    switch (signal) {
    case SIGILL:
    case SIGTRAP:
    case SIGFPE: return true;
    case SIGABRT: return abort_message != NULL && *abort_message == NULL;
#if defined(__linux__)
    case SIGSEGV: {
        if (!apus_assumption_holds(APUS_LIBRARY_RANGES)) return false;
        uintptr_t address = (uintptr_t)info->si_addr;
        // The guard page lies below the stack; a large frame may miss it by some pages.
        if (address + (1 << 20) < thread->stack_low) return false;
        if (address >= thread->stack_low + (64 << 10)) return false;
        return !is_in_library(program_counter(context));
    }
#endif
    default: return false;
    }
}

#if defined(__linux__) && (defined(__x86_64__) || defined(__aarch64__))
#define CAN_LEAVE_LIBRARY 1

/// Unprotects the stack reserve if the signal is a stack overflow inside the C library. Returns whether it
/// did.
static bool opens_reserve(struct apus_actor_thread *thread, int signal, const siginfo_t *info,
                          const ucontext_t *context) {
    if (!apus_assumption_holds(APUS_LIBRARY_RANGES)) return false;
    uintptr_t address = (uintptr_t)info->si_addr;
    if (signal != SIGSEGV || thread->reserve_low == 0 || address < thread->reserve_low ||
        address >= thread->stack_low || !is_in_library(program_counter(context))) {
        return false;
    }
    size_t size = thread->stack_low - thread->reserve_low;
    if (mprotect((void *)thread->reserve_low, size, PROT_READ | PROT_WRITE) != 0) return false;
    thread->stack_low = thread->reserve_low;
    thread->reserve_low = 0;
    return true;
}
#endif

#if defined(__linux__) && defined(__x86_64__)
enum { trap_flag = 1 << 8, steps_max = 2000000 };

/// Infinite recursion usually overflows the stack inside the allocator, which must not stay locked. In that
/// case, unprotects the stack reserve and single-steps the thread until it leaves the C library. Returns
/// whether the thread should resume.
static bool leaves_library(struct apus_actor_thread *thread, int signal, const siginfo_t *info,
                           ucontext_t *context) {
    if (signal == SIGTRAP && info->si_code == TRAP_TRACE && thread->steps > 0) {
        if (thread->steps++ < steps_max && is_in_library(program_counter(context))) return true;
        context->uc_mcontext.gregs[REG_EFL] &= ~(greg_t)trap_flag;
        return false;
    }
    if (!opens_reserve(thread, signal, info, context)) return false;
    thread->steps = 1;
    context->uc_mcontext.gregs[REG_EFL] |= trap_flag;
    return true;
}
#elif defined(__linux__) && defined(__aarch64__)
static void trap_after_return(void) { __builtin_trap(); }

/// Signs a return address as a prologue does. Without pointer authentication, the address is unchanged.
static uintptr_t sign(uintptr_t address, uintptr_t stack) {
    register uintptr_t value __asm__("x17") = address;
    register uintptr_t modifier __asm__("x16") = stack;
    // PACIA1716, in the encoding that every assembler accepts.
    __asm__("hint #8" : "+r"(value) : "r"(modifier));
    return value;
}

/// Returns the address of `trap_after_return` if `word` is the return address into `caller`, and otherwise
/// `word`.
static uintptr_t redirected(uintptr_t word, const struct stack_position *caller) {
    uintptr_t original = caller->code + 1, replacement = (uintptr_t)trap_after_return;
    if (word == original) return replacement;
    return word == sign(original, caller->stack) ? sign(replacement, caller->stack) : word;
}

/// Like the function for x86-64, but a process cannot single-step itself on arm64. Instead, makes the
/// library's outermost function return to a trap.
static bool leaves_library(struct apus_actor_thread *thread, int signal, const siginfo_t *info,
                           ucontext_t *context) {
    if (!opens_reserve(thread, signal, info, context)) return false;
    mcontext_t *machine = &context->uc_mcontext;
    struct stack_position caller = {.code = machine->pc};
    _Unwind_Backtrace(find_caller_of_library, &caller);
    if (caller.stack < machine->sp || caller.stack > thread->stack_high) return false;
    // The return address is in the link register, or saved in one of the library's frames.
    machine->regs[30] = redirected(machine->regs[30], &caller);
    for (uintptr_t *word = (uintptr_t *)machine->sp; (uintptr_t)word < caller.stack; word++) {
        *word = redirected(*word, &caller);
    }
    thread->steps = 1;
    return true;
}
#endif

static void on_trap(int signal, siginfo_t *info, void *context) {
    struct apus_actor_thread *thread = apus_thread_here;
    // A signal from another process, such as a supervisor's SIGABRT, is not a trap.
    bool is_trap = info->si_code > 0 || info->si_pid == getpid();
#if !defined(__linux__)
    // Other systems may not report the sender.
    is_trap |= thread != NULL;
#endif
    if (is_trap && thread != NULL && thread->visit != 0) {
        bool is_sound = may_go_on(thread, signal, info, context);
#if defined(CAN_LEAVE_LIBRARY)
        if (leaves_library(thread, signal, info, context)) return;
        if (signal == SIGTRAP && thread->steps > 0) {
            // The attempt to leave the library after a stack overflow has ended.
            is_sound = !is_in_library(program_counter(context));
            signal = SIGSEGV;
        }
#endif
#if defined(__linux__)
        note_frames(thread, signal, context);
#endif
        if (!is_sound) {
            thread->is_fatal = true;
            // Ensure that the process exits, even if other threads block.
            apus_process_set_deadline(fatal_seconds);
        }
        thread->holds_swift_actor = is_sound && apus_thread_is_in_swift_actor();
        apus_thread_note_trap(thread);
        // The watchdog attributes this trap, and the thread never runs again.
        apus_marker_free(thread->marker);
        __atomic_store_n(&thread->signal, signal, __ATOMIC_RELEASE);
        apus_traps_ring();
        if (!is_sound) apus_process_await_deadline();
        for (;;) pause();
    }
    if (is_trap && thread == NULL) apus_ledger_note_foreign_trap();
    for (int index = 0; index < trap_count; index++) {
        if (traps[index] == signal) sigaction(signal, &earlier[index], NULL);
    }
    // A fault recurs when the handler returns, but a raised signal must be raised again.
    if (info->si_code <= 0 || signal == SIGTRAP) raise(signal);
}

void apus_traps_ring(void) {
    ssize_t written = write(bell[1], "!", 1);
    (void)written;
}

void apus_traps_wait(int milliseconds) {
    struct pollfd input = {.fd = bell[0], .events = POLLIN};
    char rings[64];
    if (poll(&input, 1, milliseconds) > 0) while (read(bell[0], rings, sizeof rings) > 0) {}
}

#if defined(__linux__)
static int note_library(struct dl_phdr_info *object, size_t size, void *context) {
    (void)size;
    const uintptr_t *inside = context;
    for (int place = 0; place < library_count; place++) {
        for (int index = 0; index < object->dlpi_phnum; index++) {
            const ElfW(Phdr) *part = &object->dlpi_phdr[index];
            uintptr_t low = object->dlpi_addr + part->p_vaddr, high = low + part->p_memsz;
            if (part->p_type != PT_LOAD || !(part->p_flags & PF_X)) continue;
            if (inside[place] >= low && inside[place] < high)
                libraries[place] = (struct code_range){low, high};
        }
    }
    return 0;
}

bool apus_check_library_ranges(void) {
    const uintptr_t inside[library_count] = {
        (uintptr_t)dlsym(RTLD_DEFAULT, "abort"), (uintptr_t)dlsym(RTLD_DEFAULT, "__tls_get_addr"),
        (uintptr_t)dlsym(RTLD_DEFAULT, "malloc")};
    dl_iterate_phdr(note_library, (void *)inside);
    bool has_library = is_in_library(inside[0]) && is_in_library(inside[2]);
    return has_library && !is_in_library((uintptr_t)on_trap);
}
#endif

static pthread_mutex_t install_lock = PTHREAD_MUTEX_INITIALIZER;
static bool is_allowed = true, is_installed;

void apus_traps_allow_handlers(bool allows) {
    pthread_mutex_lock(&install_lock);
    is_allowed = allows;
    pthread_mutex_unlock(&install_lock);
}

bool apus_traps_install(void) {
    pthread_mutex_lock(&install_lock);
    if (bell[0] < 0 && pipe(bell) == 0) {
        for (int end = 0; end < 2; end++) {
            fcntl(bell[end], F_SETFL, O_NONBLOCK);
            fcntl(bell[end], F_SETFD, FD_CLOEXEC);
        }
    }
    if (bell[0] >= 0 && is_allowed && !is_installed) {
        is_installed = true;
        apus_assumptions_check();
        for (int index = 0; index < trap_count; index++) {
            struct sigaction action;
            memset(&action, 0, sizeof action);
            action.sa_sigaction = on_trap;
            action.sa_flags = SA_SIGINFO | SA_ONSTACK;
            sigfillset(&action.sa_mask);
            sigaction(traps[index], &action, &earlier[index]);
        }
    }
    bool result = is_installed;
    pthread_mutex_unlock(&install_lock);
    return result;
}

struct apus_actor_thread *apus_thread_register(void) {
    if (apus_thread_here != NULL) return apus_thread_here;
    struct apus_actor_thread *thread = calloc(1, sizeof *thread);
    if (thread == NULL) return NULL;
#if defined(__linux__)
    thread->system_id = (int32_t)syscall(SYS_gettid);
    pthread_attr_t attributes;
    if (pthread_getattr_np(pthread_self(), &attributes) == 0) {
        void *low = NULL;
        size_t size = 0;
        pthread_attr_getstack(&attributes, &low, &size);
        thread->stack_low = (uintptr_t)low;
        thread->stack_high = (uintptr_t)low + size;
        pthread_attr_destroy(&attributes);
    }
#endif
    // The handler needs an alternate stack to handle a stack overflow.
    void *memory = mmap(NULL, signal_stack_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (memory != MAP_FAILED) {
        stack_t stack = {.ss_sp = memory, .ss_size = signal_stack_bytes, .ss_flags = 0};
        sigaltstack(&stack, NULL);
        thread->signal_stack = memory;
    }
    // A thread that a Dispatch worker has started inherits a mask that blocks SIGABRT. Since glibc 2.41,
    // `abort` then ends the process without calling the handler.
    sigset_t signals;
    sigemptyset(&signals);
    for (int index = 0; index < trap_count; index++) sigaddset(&signals, traps[index]);
    pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
    apus_thread_here = thread;
    return thread;
}

void apus_thread_keep_reserve(struct apus_actor_thread *thread) {
    const size_t size = 64 << 10;
    if (thread->stack_high - thread->stack_low < 8 * size) return;
    if (mprotect((void *)thread->stack_low, size, PROT_NONE) != 0) return;
    thread->reserve_low = thread->stack_low;
    thread->stack_low += size;
}

void apus_thread_retire(struct apus_actor_thread *thread) {
    apus_thread_here = NULL;
    apus_marker_free(thread->marker);
    thread->marker = NULL;
    if (thread->signal_stack != NULL) {
        stack_t none = {.ss_flags = SS_DISABLE};
        sigaltstack(&none, NULL);
        munmap(thread->signal_stack, signal_stack_bytes);
        thread->signal_stack = NULL;
    }
    if (thread->reserve_low == 0) return;
    // Unprotect the reserve, because another thread may reuse this stack.
    mprotect((void *)thread->reserve_low, thread->stack_low - thread->reserve_low, PROT_READ | PROT_WRITE);
    thread->reserve_low = 0;
}

void apus_thread_free(struct apus_actor_thread *thread) {
    free(thread);
}

void apus_thread_release_stack(const struct apus_actor_thread *thread) {
    // Keep the base of the stack, because other threads, such as a waiting caller, may reference it.
    uintptr_t end = (thread->stack_high - kept_stack_bytes) & ~(uintptr_t)0xFFFF;
    if (thread->stack_low == 0 || end <= thread->stack_low) return;
    madvise((void *)thread->stack_low, end - thread->stack_low, MADV_DONTNEED);
}

void apus_traps_end_process(int signal) {
    struct sigaction action;
    memset(&action, 0, sizeof action);
    action.sa_handler = SIG_DFL;
    sigaction(signal, &action, NULL);
    raise(signal);
    // The code that this thread was running did not cause the exit.
    apus_thread_here = NULL;
    _exit(128 + signal);
}
