#pragma once
#include <stddef.h>

/// A page of the inspector as it is served, or a part of one.
struct apus_page {
    const char *_Nonnull path;
    const char *_Nonnull type;
    const unsigned char *_Nonnull bytes;
    size_t count;
};

/// All pages, and how many there are.
const struct apus_page *_Nonnull apus_pages(size_t *_Nonnull count);
