// Compiles the native module, build/kv.node. npm runs this when it installs or packs the package.
//
// The module contains libkv, or links the installed one if LIBKV_USE_INSTALLED is 1. It uses the
// libuv and OpenSSL of Node.js. If LIBKV_WITHOUT_OPENSSL is 1, it has no cluster and no encryption.
// CC, CPPFLAGS, CFLAGS and LDFLAGS are as for the Makefile.
// node-gyp is not used, because it needs Python and downloads the headers of Node.js.
"use strict";

const { execFileSync, spawn, spawnSync } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const tty = require("node:tty");

const PACKED = path.join(__dirname, "library"); // the sources of libkv in the package
const MODULE = path.join(__dirname, "build", "kv.node");
const USE_INSTALLED = process.env.LIBKV_USE_INSTALLED === "1";
const WITH_OPENSSL = process.env.LIBKV_WITHOUT_OPENSSL !== "1";

// The options of the Makefile's release profile, by the first folder of a source.
const OPTIONS = ["-std=c23", "-O2", "-fPIC", "-fvisibility=hidden", "-D_FILE_OFFSET_BITS=64"];
const OPTIONS_IF_ACCEPTED = ["-mstringop-strategy=libcall", "-fno-plt"];
/** @type {Record<string, string[]>} */
const FOLDER_OPTIONS = {
    lib: ["-D_POSIX_C_SOURCE=200809L", ...WITH_OPENSSL ? ["-DKV_WITH_ENCRYPTION"] : [],
        "-Iinclude", "-Ilib", "-Ilib/system/base/posix", "-Ilib/system/os/posix"],
    transport: ["-D_GNU_SOURCE", "-Iinclude", "-Itransport", "-Itransport/posix"],
    native: ["-D_GNU_SOURCE"],
};

/** @param {string | undefined} text */
const words = (text) => (text ?? "").split(/\s+/).filter(Boolean);
const [cc = "cc", ...ccOptions] = words(process.env.CC);
const userOptions = [...words(process.env.CPPFLAGS), ...words(process.env.CFLAGS)];

/**
 * Returns whether the preprocessor finds no error in a source.
 * @param {string} input @param {string[]} options
 */
function accepts(input, options) {
    const all = [...ccOptions, "-D_GNU_SOURCE", ...options, ...userOptions, "-E", "-xc", "-"];
    return spawnSync(cc, all, { input, stdio: ["pipe", "ignore", "ignore"] }).status === 0;
}

/** Returns the top of the sources of libkv, in the repository or in the package. */
function findLibkv() {
    const repository = path.join(__dirname, "..", "..");
    return fs.existsSync(path.join(repository, "lib", "kv.map")) ? repository : PACKED;
}

/** @param {string} top @param {"kv" | "small"} kind with or without the cluster */
function sourcesOf(top, kind) {
    return words(execFileSync("sh", [`${top}/build-aux/sources`, kind], { encoding: "utf8" }));
}

/** Returns the option that finds the headers which came with Node.js. */
function nodeHeaders() {
    const prefix = process.env.npm_config_nodedir || path.join(process.execPath, "..", "..");
    const option = `-I${path.resolve(prefix, "include", "node")}`;
    if (!accepts("#include <stdio.h>\n", [])) {
        throw new Error("libkv needs a C compiler: apt-get install gcc libc6-dev");
    }
    if (!accepts("#include <node_api.h>\n#include <uv.h>\n", [option])) {
        throw new Error(`the headers of Node.js are not in ${option.slice(2)}. Install ` +
            "libnode-dev or nodejs-devel, or set npm_config_nodedir to their prefix.");
    }
    return option;
}

/** Returns the user's terminal if npm hides the output of this script, as it does by default. */
function hiddenTerminal() {
    const { env } = process;
    if (!env.npm_lifecycle_event || tty.isatty(2) || env.npm_config_foreground_scripts === "true" ||
        env.npm_config_loglevel === "silent" ||
        ["", "false"].includes(env.npm_config_progress ?? "true")) {
        return undefined;
    }
    try {
        return fs.openSync("/dev/tty", fs.constants.O_WRONLY);
    } catch {
        return undefined; // The process has no terminal.
    }
}

/**
 * Returns a function to call after each compiled file. It prints a whole line for each tenth of
 * the files, because npm's spinner would erase a line that is updated in place.
 * @param {number} total
 */
function progressOf(total) {
    const terminal = hiddenTerminal();
    const tenths = (/** @type {number} */ count) => Math.floor(10 * count / total);
    let done = 0;
    const print = () => {
        const line = `libkv: compiled ${done} of ${total} files\n`;
        process.stderr.write(line);
        if (terminal !== undefined) {
            fs.write(terminal, `\r${line}`, () => {}); // A closed terminal must not end the build.
        }
    };
    print();
    return () => tenths(done) < tenths(++done) && print();
}

/** @param {string[]} options @param {string} cwd */
async function runCompiler(options, cwd) {
    const child = spawn(cc, [...ccOptions, ...options], { cwd, stdio: "inherit" });
    if ((await once(child, "exit"))[0] !== 0) {
        throw new Error(`this command failed: ${cc} ${options.join(" ")}`);
    }
}

/**
 * Compiles sources below a directory on all processors, and returns the objects.
 * @param {string} top @param {string[]} sources @param {string[]} options @param {string} work
 * @param {() => void} [onCompiled]
 */
async function compile(top, sources, options, work, onCompiled) {
    const objectOf = (/** @type {string} */ name) => `${work}/${name.replaceAll("/", "-")}.o`;
    const left = sources.values();
    await Promise.all(Array.from({ length: os.availableParallelism() }, async () => {
        for (const source of left) {
            const own = FOLDER_OPTIONS[source.slice(0, source.indexOf("/"))] ?? [];
            await runCompiler([...own, ...options, "-c", source, "-o", objectOf(source)], top);
            onCompiled?.();
        }
    }));
    return sources.map(objectOf);
}

/** @param {string} what */
function pkgConfig(what) {
    const { status, stdout } = spawnSync("pkg-config", [what, "kv"], { encoding: "utf8" });
    if (status !== 0) {
        throw new Error("pkg-config finds no libkv. PKG_CONFIG_PATH names the directory of kv.pc.");
    }
    return words(stdout);
}

/** @param {string[]} options */
function checkHeadersOfLibraries(options) {
    if (!accepts("#include <zstd.h>\n#include <xxhash.h>\n", [])) {
        throw new Error("libkv needs zstd and xxHash.\n" +
            "  Debian, Ubuntu: apt-get install libzstd-dev libxxhash-dev\n" +
            "  Fedora:         dnf install libzstd-devel xxhash-devel");
    }
    if (WITH_OPENSSL && !accepts("#include <openssl/ssl.h>\n", options)) {
        throw new Error("the headers of Node.js lack OpenSSL. Install libssl-dev or " +
            "openssl-devel, or set LIBKV_WITHOUT_OPENSSL=1 to leave out clusters and encryption.");
    }
}

/** @param {string} work */
async function build(work) {
    if (USE_INSTALLED && !WITH_OPENSSL) {
        throw new Error("LIBKV_WITHOUT_OPENSSL cannot change the libkv that LIBKV_USE_INSTALLED " +
            "selects. Set only one of them.");
    }
    const accepted = OPTIONS_IF_ACCEPTED.filter((option) => accepts("", ["-Werror", option]));
    const options = [...OPTIONS, nodeHeaders(), ...accepted, ...userOptions];
    const native = fs.readdirSync(path.join(__dirname, "native"))
        .filter((name) => name.endsWith(".c")).map((name) => `native/${name}`);
    const inputs = [];
    if (USE_INSTALLED) {
        options.push(...pkgConfig("--cflags"));
        inputs.push(...await compile(__dirname, native, options, work), ...pkgConfig("--libs"));
    } else {
        checkHeadersOfLibraries(options);
        const top = findLibkv();
        const sources = sourcesOf(top, WITH_OPENSSL ? "kv" : "small");
        inputs.push(...await compile(__dirname, native, [...options, `-I${top}/include`], work),
            ...await compile(top, sources, options, work, progressOf(sources.length)),
            "-lzstd", "-lxxhash");
    }
    fs.writeFileSync(`${work}/exports.map`, "{ global: napi_*; node_api_*; local: *; };\n");
    fs.mkdirSync(path.dirname(MODULE), { recursive: true });
    // Node.js unloads the modules of a worker that ends, but handlers of exit() and fork() remain.
    await runCompiler(["-shared", ...words(process.env.CFLAGS), ...words(process.env.LDFLAGS),
        "-Wl,-z,nodelete", "-Wl,--version-script=exports.map", "-o", MODULE, ...inputs,
        "-lpthread", "-ldl"], work);
}

/**
 * Copies the sources of libkv, which are outside this directory, into the package.
 * @param {string} top
 */
function copyLibkv(top) {
    const sources = [...sourcesOf(top, "kv"), ...sourcesOf(top, "small")];
    const folders = new Set(["include"]);
    for (const source of sources) {
        // A folder may have only headers, and the sources in its subfolders.
        for (let folder = path.dirname(source); folder !== "."; folder = path.dirname(folder)) {
            folders.add(folder);
        }
    }
    const files = [...folders].flatMap((folder) => fs.readdirSync(path.join(top, folder))
        .filter((name) => /\.[ch]$/.test(name)).map((name) => path.join(folder, name)));
    for (const file of [...files, "build-aux/sources"]) {
        fs.cpSync(path.join(top, file), path.join(PACKED, file));
    }
}

async function main() {
    if (process.argv[2] === "--before-pack" || process.argv[2] === "--after-pack") {
        if (findLibkv() !== PACKED) {
            fs.rmSync(PACKED, { recursive: true, force: true });
            if (process.argv[2] === "--before-pack") {
                copyLibkv(findLibkv());
            }
        }
        return;
    }
    const work = fs.mkdtempSync(path.join(os.tmpdir(), "libkv-"));
    await build(work).finally(() => fs.rmSync(work, { recursive: true, force: true }));
}

main().catch((error) => {
    console.error(`error: ${error.message}`);
    process.exitCode = 1;
});
