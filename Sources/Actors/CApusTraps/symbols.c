#define _GNU_SOURCE
#include "CApusTraps.h"
#include "internal.h"
#include <dlfcn.h>
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#if defined(__linux__)
#include <fcntl.h>
#include <link.h>
#include <spawn.h>
#include <sys/auxv.h>
#include <sys/socket.h>
#endif

extern char *swift_demangle(const char *name, size_t length, char *output, size_t *size, uint32_t flags);

#if defined(__linux__)
/// The demangler of Swift's crash reports, which omits modules and types. Not part of the stable interface.
extern char *_swift_backtrace_demangle(const char *name, size_t length, char *output, size_t *size)
    __attribute__((weak));

static char *demangle_briefly(const char *name) {
    size_t size = 0;
    return _swift_backtrace_demangle ? _swift_backtrace_demangle(name, strlen(name), NULL, &size) : NULL;
}

bool apus_check_brief_demangler(void) {
    // Without the function, `swift_demangle` provides the names.
    if (_swift_backtrace_demangle == NULL) return true;
    char *text = demangle_briefly("$s4Shop4CartV5totalSiyF");
    bool is_correct = text != NULL && strcmp(text, "Cart.total()") == 0;
    free(text);
    return is_correct;
}
#endif

char *apus_symbol_demangle(const char *name) {
#if defined(__linux__)
    char *brief = apus_assumption_holds(APUS_BRIEF_DEMANGLER) ? demangle_briefly(name) : NULL;
    if (brief != NULL) return brief;
#endif
    return swift_demangle(name, strlen(name), NULL, NULL, 0);
}

void apus_symbol_describe(uintptr_t address, char *text, size_t size) {
    Dl_info place;
    if (dladdr((void *)address, &place) == 0) {
        snprintf(text, size, "0x%zx", (size_t)address);
    } else if (place.dli_sname != NULL) {
        snprintf(text, size, "%s", place.dli_sname);
    } else {
        const char *slash = place.dli_fname ? strrchr(place.dli_fname, '/') : NULL;
        snprintf(text, size, "%s+0x%zx", slash ? slash + 1 : "program",
                 (size_t)(address - (uintptr_t)place.dli_fbase));
    }
}

void apus_symbolizer_stop(struct apus_symbolizer symbolizer) {
    close(symbolizer.socket);
    // Signal the process only while it is still our child, because its ID could be reused otherwise.
    if (symbolizer.process <= 0 || waitpid(symbolizer.process, NULL, WNOHANG) != 0) return;
    kill(symbolizer.process, SIGKILL);
    while (waitpid(symbolizer.process, NULL, 0) < 0 && errno == EINTR) {}
}

#if defined(__linux__)
/// A file that the loader has mapped.
struct loaded_object {
    /// NULL if the process has no such file.
    const char *path;
    uintptr_t load_address;
    const ElfW(Phdr) *parts;
    int part_count;
};

static bool contains(const struct loaded_object *object, uintptr_t address) {
    for (int index = 0; index < object->part_count; index++) {
        const ElfW(Phdr) *part = &object->parts[index];
        uintptr_t distance = address - object->load_address - part->p_vaddr;
        if (part->p_type == PT_LOAD && distance < part->p_memsz) return true;
    }
    return false;
}

static const char *executable_path(void) {
    // If the program was an argument of the loader, the kernel loaded no interpreter, and its link names the
    // loader.
    if (getauxval(AT_BASE) == 0) return program_invocation_name;
    // Opened before the child's exec, this is the running program even if a deploy has replaced its file.
    return "/proc/self/exe";
}

static int note_object(struct dl_phdr_info *info, size_t size, void *context) {
    (void)size;
    struct loaded_object *files = context;
    struct loaded_object object = {info->dlpi_name, info->dlpi_addr, info->dlpi_phdr, info->dlpi_phnum};
    // The first object is the executable.
    bool is_executable = files[APUS_EXECUTABLE].path == NULL;
    bool contains_apus = contains(&object, (uintptr_t)note_object);
    if (is_executable) {
        object.path = executable_path();
        files[APUS_EXECUTABLE] = object;
    } else if (contains_apus) {
        files[APUS_OWN_LIBRARY] = object;
    }
    return contains_apus;
}

static struct loaded_object find_object(enum apus_code_file file) {
    struct loaded_object files[2] = {{.path = NULL}, {.path = NULL}};
    dl_iterate_phdr(note_object, files);
    return files[file];
}

uintptr_t apus_symbol_file_address(uintptr_t address, enum apus_code_file file) {
    struct loaded_object object = find_object(file);
    return contains(&object, address) ? address - object.load_address : 0;
}

struct apus_symbolizer apus_symbolizer_start(const char *tool, bool is_llvm, enum apus_code_file file) {
    struct apus_symbolizer symbolizer = {.socket = -1};
    struct loaded_object object = find_object(file);
    if (object.path == NULL) return symbolizer;
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) return symbolizer;
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDIN_FILENO);
    posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO);
    posix_spawn_file_actions_addopen(&actions, STDERR_FILENO, "/dev/null", O_WRONLY, 0);
    posix_spawn_file_actions_addopen(&actions, 3, object.path, O_RDONLY, 0);
#if defined(__GLIBC__) && (__GLIBC__ > 2 || __GLIBC_MINOR__ >= 34)
    posix_spawn_file_actions_addclosefrom_np(&actions, 4);
#endif
    const char *llvm[] = {
        tool, "--addresses", "--no-demangle", "--output-style=GNU", "--obj=/proc/self/fd/3", NULL};
    const char *gnu[] = {tool, "--addresses", "--functions", "--inlines", "--exe=/proc/self/fd/3", NULL};
    // With DEBUGINFOD_URLS, both tools would ask a server for missing debug information.
    size_t count = 0;
    while (environ[count] != NULL) count++;
    char *variables[count + 1];
    size_t kept = 0;
    for (size_t index = 0; index < count; index++) {
        if (strncmp(environ[index], "DEBUGINFOD_", 11) != 0) variables[kept++] = environ[index];
    }
    variables[kept] = NULL;
    pid_t process;
    if (posix_spawnp(&process, tool, &actions, NULL, (char **)(is_llvm ? llvm : gnu), variables) == 0) {
        symbolizer = (struct apus_symbolizer){.socket = ends[0], .process = process};
    } else {
        close(ends[0]);
    }
    posix_spawn_file_actions_destroy(&actions);
    close(ends[1]);
    return symbolizer;
}
#else
uintptr_t apus_symbol_file_address(uintptr_t address, enum apus_code_file file) {
    (void)address;
    (void)file;
    return 0;
}

struct apus_symbolizer apus_symbolizer_start(const char *tool, bool is_llvm, enum apus_code_file file) {
    (void)tool;
    (void)file;
    (void)is_llvm;
    return (struct apus_symbolizer){.socket = -1};
}
#endif
