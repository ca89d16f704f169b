/* Zig compiles its runtime on first use, with debug information that names directories of this machine. No option
   changes that, so the linker drops it. The symbols stay. */
SECTIONS {
    /DISCARD/ : {
        *crt1.o(.debug_*)
        *libc_nonshared.a:*(.debug_*)
        *libcompiler_rt.a:*(.debug_*)
        *libunwind.a:*(.debug_*)
    }
} INSERT AFTER .text;
