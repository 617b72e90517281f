/*
 * Tests of the paths of stores and credentials. Nodes use TCP on the loopback address.
 */
#include "test.hpp"

#include <fstream>
#include <openssl/pem.h>

/** Returns a loopback address whose port the system has just found free. */
static std::string free_address()
{
    sockaddr_in address{};
    socklen_t len = sizeof address;
    const auto fd = new_socket();

    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    const bool found = bind(fd, reinterpret_cast<sockaddr *>(&address), len) == 0 &&
                       getsockname(fd, reinterpret_cast<sockaddr *>(&address), &len) == 0;

    assert(found);
    close_socket(fd);
    return "127.0.0.1:" + std::to_string(ntohs(address.sin_port));
}

/** Tells whether a client reaches a node over TCP. Both options have only a credential. */
static bool client_reaches_node(libkv::store_options node, libkv::store_options client)
{
    node.listen = free_address();
    node.start = KV_CREATE;
    node.policy = libkv::default_policy;
    node.policy->n = 1;
    client.flags = KV_CLIENT;
    client.seeds = {node.listen};
    client.timeout_ms = 60000;
    libkv::store server(nullptr, node);

    libkv::store(nullptr, client).put("k", "v");
    return server.get("k") == "v";
}

/** Returns a new key and its self-signed certificate, which is also the authority. */
static libkv::tls_options new_certificate()
{
    const std::unique_ptr<EVP_PKEY, void (*)(EVP_PKEY *)> key(
        EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519"), EVP_PKEY_free);
    const std::unique_ptr<X509, void (*)(X509 *)> certificate(X509_new(), X509_free);
    const std::unique_ptr<X509_NAME, void (*)(X509_NAME *)> subject(X509_NAME_new(),
                                                                    X509_NAME_free);
    const std::unique_ptr<BIO, int (*)(BIO *)> pem(BIO_new(BIO_s_mem()), BIO_free);
    const auto written = [&] {
        std::string text(BIO_ctrl_pending(pem.get()), '\0');

        BIO_read(pem.get(), text.data(), static_cast<int>(text.size()));
        return text;
    };
    X509 *x = certificate.get();
    const unsigned char name[] = "test";
    libkv::tls_options tls;

    X509_NAME_add_entry_by_txt(subject.get(), "CN", MBSTRING_ASC, name, -1, -1, 0);
    X509_set_subject_name(x, subject.get());
    X509_set_issuer_name(x, subject.get());
    X509_gmtime_adj(X509_getm_notBefore(x), -3600);
    X509_gmtime_adj(X509_getm_notAfter(x), 3600);
    X509_set_pubkey(x, key.get());
    X509_sign(x, key.get(), nullptr);
    PEM_write_bio_X509(pem.get(), x);
    tls.ca = tls.certificate = written();
    PEM_write_bio_PrivateKey(pem.get(), key.get(), nullptr, nullptr, 0, nullptr, nullptr);
    tls.key = written();
    return tls;
}

TEST(certificates_come_from_memory_or_from_files)
{
    libkv::store_options node, client;

    node.tls = new_certificate();
    std::ofstream("certificate.pem") << node.tls->certificate;
    std::ofstream("key.pem") << node.tls->key;
    client.tls = {"certificate.pem", "certificate.pem", "key.pem"};
    assert(client_reaches_node(node, client));
    client.tls->key_file = "missing.pem";
    assert(CODE_OF(client_reaches_node(node, client)) == KV_ENOENT);
}

TEST(a_cluster_key_comes_from_memory_or_from_a_file)
{
    libkv::store_options node, client;

    node.cluster_key = "\x01 a key for tests \0 with any bytes"s;
    client.cluster_key_file = "cluster.key";
    std::ofstream(client.cluster_key_file) << node.cluster_key;
    assert(client_reaches_node(node, client));
}

/* No code page has all of these characters, and the last one takes two units of UTF-16. */
TEST(paths_have_any_characters)
{
    const std::filesystem::path top = U"\u00e4\u0416\u65e5\U0001F511";
    const std::string utf8 = "\xc3\xa4\xd0\x96\xe6\x97\xa5\xf0\x9f\x94\x91";
    libkv::store_options node, client;

    std::filesystem::create_directory(top);
    libkv::store(top / "data").put("k", "v");
    libkv::store(top / "data", libkv::default_options).checkpoint(top / "copy");
    assert(std::filesystem::exists(top / "copy") && libkv::store(utf8 + "/copy").get("k") == "v");
    libkv::remove_store(top / "copy");
    assert(!std::filesystem::exists(top / "copy"));

    node.cluster_key_file = top / "cluster.key";
    client.cluster_key = "a-key-for-tests-which-is-long-enough";
    std::ofstream(node.cluster_key_file) << client.cluster_key;
    assert(client_reaches_node(node, client));

    node = client = {};
    node.tls = new_certificate();
    client.tls = {top / "certificate.pem", top / "certificate.pem", top / "key.pem"};
    std::ofstream(client.tls->certificate_file) << node.tls->certificate;
    std::ofstream(client.tls->key_file) << node.tls->key;
    assert(client_reaches_node(node, client));
}

#ifdef _WIN32
TEST(a_path_with_half_a_surrogate_pair_is_refused)
{
    for (const wchar_t *name : {L"x\xd800y", L"x\xd800", L"x\xdc00y"})
        assert(CODE_OF(libkv::store(std::filesystem::path(name))) == KV_EINVAL);
    assert(std::filesystem::is_empty("."));
}
#endif
