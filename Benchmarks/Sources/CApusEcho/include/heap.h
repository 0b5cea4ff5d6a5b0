#pragma once

/// Returns the bytes that the process has allocated and not freed, or 0 if the allocator does not report them.
long heap_allocated_bytes(void);
