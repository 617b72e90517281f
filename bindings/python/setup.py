"""Compiles the module libkv._core, and puts the sources of libkv into an sdist.

The module contains libkv, and exports only its entry point. The wheel bundles zstd, xxHash and
libuv with their licence notices, so it needs only the C library and OpenSSL 3 of its machine.
OpenSSL is not bundled, because it must get the security updates of the system.

The module links the installed libkv instead if LIBKV_USE_INSTALLED is 1, or if the sources of libkv
are missing. The wheel then bundles nothing.

CC, CPPFLAGS, CFLAGS and LDFLAGS have the same meaning as for the Makefile. The options that Python
was built with are not used: they would put the directories of this machine into the wheel.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.sdist import sdist

# These checks come first, because an older Python fails at the annotations below.
if sys.platform != "linux":
    sys.exit("error: libkv's Python binding needs Linux. Here, build the C library with CMake.")
if sys.version_info < (3, 10):
    sys.exit("error: libkv needs Python 3.10 or newer. Run pip with a newer interpreter.")

HERE = Path(__file__).resolve().parent
IN_SDIST = "library"  # the folder of an sdist that has the sources of libkv
BUNDLE = "_bundled"  # the folder beside the module that has other libraries and their notices

# The options of the Makefile's release profile, by the first folder of a source.
OPTIONS = ["-std=c23", "-O2", "-fPIC", "-fvisibility=hidden", "-D_FILE_OFFSET_BITS=64"]
OPTIONS_IF_ACCEPTED = ["-mstringop-strategy=libcall", "-fno-plt"]
FOLDER_OPTIONS = {
    "lib": ["-D_POSIX_C_SOURCE=200809L", "-DKV_WITH_ENCRYPTION", "-Iinclude", "-Ilib",
            "-Ilib/system/base/posix", "-Ilib/system/os/posix"],
    "transport": ["-D_GNU_SOURCE", "-Iinclude", "-Itransport", "-Itransport/posix"],
    # Python.h does not declare a function that the stable ABI lacks.
    "native": ["-D_GNU_SOURCE", "-Werror=implicit-function-declaration"],
}
# Before 3.13, Python accepts formats with # only through the names that end in _SizeT. Later
# headers do not choose these names, so their wheel would fail in the older versions.
FOLDER_OPTIONS["native"] += [
    f"-D{name}=_{name}_SizeT"
    for name in """PyArg_Parse PyArg_ParseTuple PyArg_ParseTupleAndKeywords PyArg_VaParse
        PyArg_VaParseTupleAndKeywords Py_BuildValue Py_VaBuildValue PyObject_CallFunction
        PyObject_CallMethod""".split()
    if sys.version_info >= (3, 13)
]


class Need(NamedTuple):
    """Something that the build needs, and the packages that have it."""

    name: str
    debian: str
    fedora: str
    header: str
    condition: str = "1"  # for the preprocessor, after the header


class Library(NamedTuple):
    """A library that the wheel bundles."""

    name: str  # for -l
    files: Sequence[str]  # in the order of preference
    notices: Sequence[str]  # patterns below share/, where distributions keep its licence


COMPILER = Need("a C compiler", "gcc libc6-dev", "gcc", "stdio.h")
PYTHON = Need("the headers of Python", "python3-dev", "python3-devel", "Python.h")
NEEDS_OF_LIBKV = [
    Need("zstd", "libzstd-dev", "libzstd-devel", "zstd.h"),
    Need("xxHash 0.8", "libxxhash-dev", "xxhash-devel", "xxhash.h", "XXH_VERSION_NUMBER >= 800"),
    Need("libuv", "libuv1-dev", "libuv-devel", "uv.h"),
    Need("OpenSSL 3", "libssl-dev", "openssl-devel", "openssl/ssl.h", "OPENSSL_VERSION_MAJOR >= 3"),
]
LIBRARIES = [
    Library("zstd", ["libzstd.a", "libzstd.so"], ["doc/libzstd1/copyright", "licenses/*zstd/*"]),
    # Only the shared xxHash selects the widest vector instructions: see lib/system/base/hash.c.
    Library(
        "xxhash",
        ["libxxhash.so", "libxxhash.a"],
        ["doc/libxxhash0/copyright", "licenses/xxhash*/*"],
    ),
    Library(
        "uv",
        ["libuv_a.a", "libuv.a", "libuv.so"],
        ["doc/libuv1*/copyright", "licenses/libuv/*"],
    ),
]


def words_of(variable: str, default: str = "") -> list[str]:
    """Returns the words of an environment variable."""
    return shlex.split(os.environ.get(variable) or default)


def output_of(command: Sequence[str], text: str = "") -> str | None:
    """Runs a command with a text as its input. Returns None if it fails or does not exist."""
    try:
        done = subprocess.run(command, input=text, capture_output=True, text=True, errors="replace")
    except OSError:
        return None
    return done.stdout if done.returncode == 0 else None


def run(command: Sequence[str], directory: Path = HERE) -> None:
    """Runs a command, and ends the build if it fails."""
    if subprocess.run(command, cwd=directory).returncode != 0:
        sys.exit(f"error: this command failed: {shlex.join(command)}")


def find_libkv() -> Path | None:
    """Returns the top of the sources of libkv, in an sdist or in the repository."""
    tops = HERE / IN_SDIST, HERE.parent.parent
    return next((top for top in tops if (top / "lib/kv.map").is_file()), None)


def sources_of(top: Path) -> list[str]:
    """Returns the C files of libkv, relative to its top."""
    return subprocess.check_output(["sh", top / "build-aux/sources", "kv"], text=True).split()


class Compiler:
    """The C compiler. It keeps its files in a directory of the caller."""

    def __init__(self, work: Path) -> None:
        self.work = work
        self.cc = words_of("CC", "cc")
        self.options = OPTIONS + [o for o in OPTIONS_IF_ACCEPTED if self.accepts("", "-Werror", o)]
        self.options += words_of("CPPFLAGS") + words_of("CFLAGS")
        self.objects: list[str] = []
        exports = work / "exports.map"
        exports.write_text("{ global: PyInit__core; local: *; };\n")
        self.linker = [*self.cc, "-shared", *words_of("CFLAGS"), *words_of("LDFLAGS")]
        self.linker += ["-Xlinker", f"--version-script={exports}", "-Wl,-z,text"]

    def accepts(self, source: str, *options: str) -> bool:
        """Returns whether the preprocessor finds no error in a source."""
        return output_of([*self.cc, *options, "-E", "-xc", "-"], source) is not None

    def has(self, need: Need, options: Sequence[str]) -> bool:
        """Returns whether the header of a need exists, and meets its condition."""
        source = f"#include <{need.header}>\n#if !({need.condition})\n#error\n#endif\n"
        return self.accepts(source, "-D_GNU_SOURCE", *self.options, *options)

    def require(self, needs: Sequence[Need], options: Sequence[str]) -> None:
        """Ends the build with one message that names all missing packages."""
        missing = [need for need in needs if not self.has(need, options)]
        if missing:
            sys.exit(
                f"error: to be compiled, libkv needs {', '.join(n.name for n in missing)}.\n"
                f"  Debian, Ubuntu: apt-get install {' '.join(n.debian for n in missing)}\n"
                f"  Fedora:         dnf install {' '.join(n.fedora for n in missing)}\n"
                "CC names another compiler. CPPFLAGS and LDFLAGS name other directories."
            )

    def compile(self, top: Path, sources: Sequence[str], options: Sequence[str] = ()) -> None:
        """Compiles sources below a directory on all processors, and adds them to the objects."""

        def compile_one(source: str) -> str:
            target = str(self.work / f"{source.replace('/', '-')}.o")
            own = FOLDER_OPTIONS[source.split("/")[0]]
            run([*self.cc, *own, *options, *self.options, "-c", source, "-o", target], top)
            return target

        print(f"compiling {len(sources)} files in {top}", flush=True)
        with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
            self.objects += pool.map(compile_one, sources)

    def find(self, name: str) -> Path | None:
        """Returns the file of a library that the linker would use."""
        given = re.findall(r"\0-L\0?([^\0]+)", "\0".join(self.linker))
        default = output_of([*self.cc, f"-print-file-name={name}"]) or ""
        paths = [*(Path(directory, name) for directory in given), Path(default.strip())]
        return next((path.resolve() for path in paths if path.is_file()), None)

    def can_link(self, library: Path) -> bool:
        """Returns whether a library can be a part of the module. Many archives lack -fPIC."""
        target = str(self.work / "trial.so")
        return output_of([*self.linker, "-o", target, *self.objects, str(library)]) is not None

    def link(self, module: Path, libraries: Sequence[str]) -> None:
        """Links the objects."""
        module.parent.mkdir(parents=True, exist_ok=True)
        run([*self.linker, "-o", str(module), *self.objects, *libraries, "-lpthread", "-ldl"])


def notice_of(library: Library, file: Path) -> bytes:
    """Returns the licence notice that was installed with the file of a library, or nothing."""
    for prefix in file.parents:
        for pattern in library.notices:
            found = sorted(path for path in prefix.glob(f"share/{pattern}") if path.is_file())
            if found:
                return b"\n".join(dict.fromkeys(path.read_bytes() for path in found))
    return b""


def private_copy(library: Library, file: Path, folder: Path) -> Path | None:
    """Copies a shared library under another soname. Returns None if it has no usual soname.

    A process loads one library for each soname. With the system's soname, the copy would take the
    place of the system's library in other modules. The new name has the same length, so nothing
    moves in the file: libuv.so.1 becomes libuv-kv.1.
    """
    content = file.read_bytes()
    sonames = set(re.findall(rb"lib%b\.so\.\d+\0" % library.name.encode(), content))
    if len(sonames) != 1:
        return None
    old: bytes = sonames.pop()
    new = old.replace(b".so.", b"-kv.")
    copy = folder / new[:-1].decode()
    copy.write_bytes(content.replace(old, new))
    return copy


def bundle(compiler: Compiler, library: Library, folder: Path) -> str:
    """Puts a library and its notice into the wheel. Returns the argument that links it."""
    for name in library.files:
        file = compiler.find(name)
        notice = notice_of(library, file) if file else b""
        if not file or not notice or not compiler.can_link(file):
            continue
        folder.mkdir(parents=True, exist_ok=True)
        linked = file if name.endswith(".a") else private_copy(library, file, folder)
        if linked:
            (folder / f"lib{library.name}.license").write_bytes(notice)
            print(f"bundling {file}")
            return str(linked)
    print(f"not bundling lib{library.name}: found no usable file with a licence notice")
    return f"-l{library.name}"


class BuildModule(build_ext):
    """Builds libkv._core. It compiles every file each time, so no object can be out of date."""

    def run(self) -> None:
        # An editable installation gets only the module, and stays on this machine.
        self.bundles = not self.inplace
        super().run()

    def build_extension(self, ext: Extension) -> None:
        module = Path(self.get_ext_fullpath(ext.name)).resolve()  # type: ignore[no-untyped-call]
        shutil.rmtree(module.parent / BUNDLE, ignore_errors=True)
        choice = os.environ.get("LIBKV_USE_INSTALLED") or "0"
        if choice not in ("0", "1"):
            sys.exit(f"error: LIBKV_USE_INSTALLED must be 0 or 1, not {choice!r}")
        top = find_libkv() if choice == "0" else None
        python = [f"-I{sysconfig.get_path(name)}" for name in ("include", "platinclude")]
        with tempfile.TemporaryDirectory() as work:
            compiler = Compiler(Path(work))
            if top:
                compiler.require([COMPILER, PYTHON, *NEEDS_OF_LIBKV], python)
                compiler.compile(HERE, ext.sources, [f"-I{top / 'include'}", *python])
                compiler.compile(top, sources_of(top))
                compiler.link(module, self.other_libraries(compiler, module.parent / BUNDLE))
            else:
                compiler.require([COMPILER, PYTHON], python)
                options, libraries = self.installed_libkv(compiler)
                compiler.compile(HERE, ext.sources, options + python)
                compiler.link(module, libraries)

    def other_libraries(self, compiler: Compiler, folder: Path) -> list[str]:
        """Returns the arguments that link the libraries which libkv needs."""
        own = [bundle(compiler, x, folder) if self.bundles else f"-l{x.name}" for x in LIBRARIES]
        # With a RUNPATH instead of an RPATH, the loader would ignore the RPATH of a Python that has
        # its own OpenSSL. It would load that of the system, which may be too old for `import ssl`.
        return [*own, "-lssl", "-lcrypto", f"-Wl,--disable-new-dtags,-rpath,$ORIGIN/{BUNDLE}"]

    def installed_libkv(self, compiler: Compiler) -> tuple[list[str], list[str]]:
        """Returns the arguments that compile and link with the installed libkv."""
        pkg_config = words_of("PKG_CONFIG", "pkg-config")
        options = shlex.split(output_of([*pkg_config, "--cflags", "kv"]) or "")
        libraries = shlex.split(output_of([*pkg_config, "--libs", "kv"]) or "-lkv")
        version = self.distribution.get_version()  # type: ignore[attr-defined]
        major, minor = version.split(".")[:2]
        recent = f"KV_VERSION_MAJOR * 1000 + KV_VERSION_MINOR >= {major} * 1000 + {minor}"
        if not compiler.has(Need("libkv", "", "", "kv.h", recent), options):
            sys.exit(
                f"error: found no installed libkv {major}.{minor} or later.\n"
                "Install it by `make install` or as the package libkv-dev. PKG_CONFIG_PATH names "
                "the directory of its kv.pc.\n"
                "Or build in a whole copy of libkv's sources, without LIBKV_USE_INSTALLED."
            )
        return options, libraries


class SourcesWithLibkv(sdist):
    """Makes an sdist that also has the sources of libkv, which are outside this directory."""

    def make_release_tree(self, base_dir: str, files: list[str]) -> None:
        top = find_libkv()
        if not top:
            sys.exit("error: an sdist needs the sources of libkv: make it in the repository")
        # The licence is a symbolic link in the repository, and must be a file in the sdist.
        super().make_release_tree(base_dir, [name for name in files if name != "LICENSE"])
        shutil.copy(HERE / "LICENSE", base_dir)
        # A folder may have only headers, and the sources in its subfolders.
        folders = {Path("include"), *(up for s in sources_of(top) for up in Path(s).parents[:-1])}
        parts = [path for folder in folders for path in (top / folder).glob("*.[ch]")]
        for path in [*parts, top / "lib/kv.map", top / "build-aux/sources"]:
            copy = Path(base_dir, IN_SDIST, path.relative_to(top))
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, copy)


if sysconfig.get_config_var("Py_GIL_DISABLED"):
    sys.exit(
        "error: cannot build libkv for free-threaded Python: its module needs the global "
        "interpreter lock.\nUse the default build of Python. Calls of libkv run in parallel there."
    )

NATIVE = sorted(f"native/{path.name}" for path in HERE.glob("native/*.c"))
setup(
    license="MIT",
    ext_modules=[Extension("libkv._core", NATIVE, py_limited_api=True)],
    cmdclass={"build_ext": BuildModule, "sdist": SourcesWithLibkv},
    options={"bdist_wheel": {"py_limited_api": "cp310"}},
)
