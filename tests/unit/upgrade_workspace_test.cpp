// Tests how a major upgrade moves and removes the clusters of one node.
#include <sys/inotify.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "os/file_descriptor.hpp"
#include "upgrade_files.hpp"

namespace spilo::test {
namespace {

using ClusterMove = pg::Workspace::Move;

// A node whose workspace has the new cluster.
struct ConvertedFiles : UpgradeFiles {
  void convert() const {
    REQUIRE(failure_in(space().create("run 1")) == "");
    make_cluster(space().fresh(), 18);
  }
  // Both clusters use one tablespace, and each has its WAL outside. Returns the new WAL's place.
  std::string convert_with_links() const {
    move_wal(data, old_wal);
    add_tablespace(data, 15);
    put_file(tablespace + folder(13) + "/5/700", "another cluster's rows");
    put_file(old_wal + "/notes.txt", "a user's notes");
    convert();
    const auto new_wal = space().wal_place();
    move_wal(space().fresh(), new_wal);
    add_tablespace(space().fresh(), 18);
    return new_wal;
  }
  void check_data(int major) const {
    const Directory expected;
    make_cluster(expected.path(), major);
    for (const auto& [name, content] : users_files) put_file(expected.path() + "/" + name, content);
    auto found = tree_of(data);
    std::erase_if(found, [](const auto& entry) { return entry.first.starts_with("spilo"); });
    CHECK(found == tree_of(expected.path()));
  }
  // Discards the workspace. The data directory, its WAL, and the files of others must stay.
  void discard() const {
    const auto before = std::pair(tree_of(data), tree_of(data + "/pg_wal"));
    REQUIRE(failure_in(space().discard()) == "");
    CHECK_FALSE(fs::exists(space().root()));
    CHECK(std::pair(tree_of(data), tree_of(data + "/pg_wal")) == before);
    CHECK(has_folder(13));
    CHECK(fs::exists(old_wal + "/notes.txt"));
  }
  bool has_folder(int major) const { return fs::exists(tablespace + folder(major) + "/5/700"); }

  const std::string old_wal = top + "/wal";
};

struct SeenRename {
  std::string from;
  std::string to;
};

// Carries out a move, and returns its renames in their order.
std::vector<SeenRename> renames_of(const pg::Workspace& space, ClusterMove where) {
  const FileDescriptor events(::inotify_init1(IN_NONBLOCK | IN_CLOEXEC));
  REQUIRE(events.get() >= 0);
  std::map<int, std::string> watched;
  for (const auto& directory : {space.root(), space.data(), space.fresh(), space.path("old")}) {
    fs::create_directories(directory);
    watched[::inotify_add_watch(events.get(), directory.c_str(), IN_MOVE)] = directory;
  }
  REQUIRE_FALSE(watched.contains(-1));
  REQUIRE(failure_in(space.move(where)) == "");
  std::array<char, 1 << 14> buffer{};
  const auto size = ::read(events.get(), buffer.data(), buffer.size());
  REQUIRE(size > 0);
  std::vector<SeenRename> out;
  for (std::size_t at = 0; at < static_cast<std::size_t>(size);) {
    inotify_event event{};
    std::memcpy(&event, &buffer[at], sizeof event);
    const auto name = "/" + std::string(&buffer[at + sizeof event]);
    // The move itself creates the directory `aside`, so an arrival there has no event.
    if ((event.mask & IN_MOVED_FROM) != 0)
      out.push_back({watched[event.wd] + name, space.path("aside") + name});
    else
      out.at(out.size() - 1).to = watched[event.wd] + name;
    at += sizeof event + event.len;
  }
  return out;
}

// Carries out a move. Then builds the state after each of its renames, and recovers from it.
void check_each_interruption(const UpgradeFiles& files, ClusterMove where, const char* words) {
  const auto space = files.space();
  auto renames = renames_of(space, where);
  const auto complete = tree_of(files.top);
  REQUIRE(renames.size() > pg::cluster_entries.size());
  REQUIRE(renames.front().to == space.path("moves"));
  renames.erase(renames.begin());
  for (std::size_t made = 0; made <= renames.size(); ++made) {
    CAPTURE(made);
    for (auto left = renames.size(); left > made; --left)
      fs::rename(renames[left - 1].to, renames[left - 1].from);
    put_file(space.path("moves"), words);
    // No server can start on a mixture of two clusters.
    if (made > 0 && made < renames.size()) CHECK_FALSE(fs::exists(files.data + "/global"));
    REQUIRE(failure_in(files.space().recover()) == "");
    REQUIRE(tree_of(files.top) == complete);
  }
}

// Permissions do not bind root, so root acts as another user while this object lives.
class WithoutPrivileges {
 public:
  explicit WithoutPrivileges(const std::string& own) {
    if (!was_root_) return;
    REQUIRE(::chown(own.c_str(), nobody, nobody) == 0);
    for (const auto& entry : fs::recursive_directory_iterator(own))
      REQUIRE(::chown(entry.path().c_str(), nobody, nobody) == 0);
    REQUIRE(::setresuid(nobody, nobody, 0) == 0);
  }
  ~WithoutPrivileges() {
    if (was_root_) CHECK(::setresuid(0, 0, 0) == 0);
  }

 private:
  static constexpr uid_t nobody = 65534;
  const bool was_root_ = ::geteuid() == 0;
};

}  // namespace

TEST_CASE_FIXTURE(ConvertedFiles,
                  "workspace: an interrupted move to the new cluster is completed") {
  convert();
  put_file(space().fresh() + "/postgresql.conf", "written by initdb");
  check_each_interruption(*this, ClusterMove::to_new, "to new\n");
  check_data(18);
}

TEST_CASE_FIXTURE(ConvertedFiles,
                  "workspace: an interrupted move to the old cluster is completed") {
  convert();
  REQUIRE(failure_in(space().move(ClusterMove::to_new)) == "");
  check_each_interruption(*this, ClusterMove::to_old, "to old\n");
  check_data(15);
}

TEST_CASE_FIXTURE(ConvertedFiles, "workspace: an interrupted move aside is completed") {
  REQUIRE(failure_in(space().create("run 1")) == "");
  const auto before = tree_of(data);
  fs::create_directory(data + "/lost+found");
  check_each_interruption(*this, ClusterMove::aside, "aside\n");
  CHECK(tree_of(data) == FileTree{{"lost+found", "/"}});
  CHECK(tree_of(space().path("aside")) == before);
}

TEST_CASE_FIXTURE(ConvertedFiles, "workspace: a repeated move changes nothing") {
  convert();
  const auto identity = pg::identity_of(data);
  REQUIRE(failure_in(space().move(ClusterMove::to_old)) == "");
  check_data(15);
  for (const auto where : {ClusterMove::to_new, ClusterMove::to_old})
    for (int call = 0; call < 2; ++call) {
      REQUIRE(failure_in(space().move(where)) == "");
      check_data(where == ClusterMove::to_new ? 18 : 15);
    }
  CHECK(pg::identity_of(data) == identity);
}

TEST_CASE_FIXTURE(ConvertedFiles, "workspace: a damaged note of a move stops all work") {
  convert();
  put_file(space().path("moves"), "to n");
  const auto before = tree_of(top);
  for (const auto& done : {space().recover(), space().discard()}) {
    REQUIRE(done.has_error());
    CHECK(done.error().is(errc::protocol));
  }
  CHECK(tree_of(top) == before);
}

TEST_CASE_FIXTURE(ConvertedFiles, "workspace: the control file that pg_upgrade hid is restored") {
  convert();
  REQUIRE(failure_in(space().mark("converts")) == "");
  fs::rename(data + "/global/pg_control", data + "/global/pg_control.old");
  REQUIRE(failure_in(space().recover()) == "");
  check_data(15);
  CHECK_FALSE(fs::exists(space().path("converts")));
}

TEST_CASE_FIXTURE(ConvertedFiles, "workspace: the way forward discards the old version's files") {
  const auto new_wal = convert_with_links();
  SUBCASE("with absolute links") {}
  SUBCASE("with relative links") {
    for (const auto& [link, target] :
         FileTree{{"/pg_wal", "../wal"}, {"/pg_tblspc/16400", "../../tablespace"}}) {
      fs::remove(data + link);
      fs::create_directory_symlink(target, data + link);
    }
  }
  REQUIRE(failure_in(space().move(ClusterMove::to_new)) == "");
  discard();
  CHECK(has_folder(18));
  CHECK_FALSE(fs::exists(tablespace + folder(15)));
  CHECK(fs::exists(new_wal + first_segment));
  CHECK_FALSE(fs::exists(old_wal + first_segment));
}

TEST_CASE_FIXTURE(ConvertedFiles, "workspace: the way back discards the new version's files") {
  const auto new_wal = convert_with_links();
  SUBCASE("before any move") {}
  SUBCASE("before the new cluster has its link to the tablespace") {
    fs::remove(space().fresh() + "/pg_tblspc/16400");
    fs::remove_all(tablespace + folder(18) + "/5");
    REQUIRE(failure_in(space().mark("vacant")) == "");
  }
  SUBCASE("after both moves") {
    REQUIRE(failure_in(space().move(ClusterMove::to_new)) == "");
    REQUIRE(failure_in(space().move(ClusterMove::to_old)) == "");
  }
  discard();
  CHECK(has_folder(15));
  CHECK_FALSE(fs::exists(tablespace + folder(18)));
  CHECK(fs::exists(old_wal + first_segment));
  CHECK_FALSE(fs::exists(new_wal));
}

TEST_CASE_FIXTURE(ConvertedFiles, "workspace: a full copy keeps the places that it uses") {
  const auto new_wal = convert_with_links();
  REQUIRE(failure_in(space().move(ClusterMove::aside)) == "");
  make_cluster(data, 18);
  SUBCASE("the copy has places of its own") {
    move_wal(data, top + "/copied wal");
    put_file(top + "/copied tablespace" + folder(18) + "/5/700", "rows");
    fs::create_directory_symlink(top + "/copied tablespace", data + "/pg_tblspc/16400");
    discard();
    CHECK(fs::exists(data + "/pg_tblspc/16400" + folder(18) + "/5/700"));
    CHECK_FALSE(fs::exists(tablespace + folder(18)));
    CHECK_FALSE(fs::exists(old_wal + first_segment));
  }
  SUBCASE("the copy has the old places under other names") {
    fs::remove_all(data + "/pg_wal");
    fs::create_directory_symlink("../wal/", data + "/pg_wal");
    fs::create_directory_symlink("tablespace", top + "/alias");
    fs::create_directory_symlink(top + "/alias", data + "/pg_tblspc/16400");
    discard();
    CHECK(has_folder(18));
    CHECK(fs::exists(old_wal + first_segment));
  }
  CHECK_FALSE(fs::exists(tablespace + folder(15)));
  CHECK_FALSE(fs::exists(new_wal));
}

TEST_CASE_FIXTURE(ConvertedFiles, "workspace: it is inside if the parent can't be written") {
  REQUIRE(::chmod(top.c_str(), 0555) == 0);
  const WithoutPrivileges user(data);
  const auto root = space().root();
  REQUIRE(root.starts_with(data + "/spilo/pgsql_tmp/"));
  convert();
  SUBCASE("forward and back") {
    REQUIRE(failure_in(space().move(ClusterMove::to_new)) == "");
    check_data(18);
    REQUIRE(failure_in(space().move(ClusterMove::to_old)) == "");
    REQUIRE(failure_in(space().discard()) == "");
    check_data(15);
  }
  SUBCASE("aside") {
    REQUIRE(failure_in(space().move(ClusterMove::aside)) == "");
    CHECK(pg::names_in(data) == std::vector<std::string>{"spilo"});
    CHECK(fs::exists(root + "/aside/global/pg_control"));
    REQUIRE(failure_in(space().discard()) == "");
  }
  CHECK_FALSE(fs::exists(root));
}

TEST_CASE_FIXTURE(ConvertedFiles, "workspace: a user's folder with its name is refused and kept") {
  make_cluster(data + ".upgrade/new", 18);
  put_file(data + ".upgrade/moves", "to new\n");
  const auto before = tree_of(top);
  const auto created = space().create("run 1");
  REQUIRE(created.has_error());
  CHECK(created.error().is(errc::conflict));
  CHECK(failure_in(space().recover()) == "");
  CHECK(failure_in(space().discard()) == "");
  CHECK_FALSE(space().belongs_to("run 1"));
  CHECK(tree_of(top) == before);
}

TEST_CASE_FIXTURE(ConvertedFiles, "workspace: a new run removes what an earlier run has left") {
  convert();
  REQUIRE(failure_in(space().mark("linked")) == "");
  REQUIRE(failure_in(space().create("run 2")) == "");
  CHECK(tree_of(space().root()) == FileTree{{"spilo.run", "run 2"}});
  CHECK(space().belongs_to("run 2"));
  CHECK_FALSE(space().belongs_to("run 1"));
  check_data(15);
}

TEST_CASE_FIXTURE(ConvertedFiles, "workspace: another server's tablespace is refused and kept") {
  add_tablespace(data, 15);
  convert();
  CHECK(failure_in(space().check_tablespaces()) == "");
  SUBCASE("without tables") {
    fs::create_directory(tablespace + folder(18));
  }
  SUBCASE("with tables") {
    put_file(tablespace + folder(18) + "/5/700", "rows");
  }
  SUBCASE("created after pg_upgrade was interrupted") {
    REQUIRE(failure_in(space().mark("vacant")) == "");
    put_file(tablespace + folder(18) + "/5/700", "rows");
  }
  const auto before = tree_of(tablespace);

  CHECK(failure_in(space().check_tablespaces()).find(folder(18)) != std::string::npos);
  REQUIRE(failure_in(space().discard()) == "");
  CHECK(tree_of(tablespace) == before);
}

TEST_CASE_FIXTURE(ConvertedFiles, "workspace: WAL that the archive lacks outlives its cluster") {
  convert_with_links();
  put_file(old_wal + "/archive_status" + first_segment + ".ready", "");
  SUBCASE("on a linked replica") {
    REQUIRE(failure_in(space().move(ClusterMove::to_new)) == "");
  }
  SUBCASE("on a former primary that was absent") {
    REQUIRE(failure_in(space().move(ClusterMove::aside)) == "");
    make_cluster(data, 18);
  }

  discard();
  CHECK(tree_of(space().rescued_wal()) == FileTree{{first_segment + 1, "15\n"}});
}

}  // namespace spilo::test
