# The states of a trial, which has up to two layers: the settings, and below them the system's packages. Each layer has
# its own record, and is in one of its own states. The names of the system's states begin with "system-".
#
# In system-trial, the guard first takes the settings through their states. So a failed boot undoes the settings, and
# only a second failed boot undoes the packages.
#
# "Good" files are the last ones that passed a trial, or that root installed by hand. "New" files have yet to pass.
#
# FILES    Which files are in place. Only a state whose action completes the set may have mixed files at a boot.
# VERDICT  What the updater makes of the state; see updater/system_upgrade/guard_record.ts.
# ACTION   What the guard's service does in the state. It starts over after a power cut, so it must be repeatable.
# EVENT    What the action, dpkg or a task reports. A state ignores any event for which it has no row.
# NEXT     The next state, which is on disk before its action begins.

STATES='
STATE               FILES  VERDICT    ACTION              EVENT               NEXT
any                 -      -          -                   TaskUnpacks         unpacking
                                                          RootUnpacks         accepted
                                                          SystemFailed        restoring
accepted            good   accepted   tidy
unpacking           mixed  installed  -                   Configured          armed
                                                          Failed              restoring
                                                          Booted              interrupted
interrupted         mixed  pending    inspect_unpack      UnpackWasWhole      applying
                                                          UnpackWasCut        restoring
armed               new    installed  -                   Booted              trial
trial               new    pending    check_new           Passed              accepted
                                                          Failed              failed
                                                          Rebuilt             applied
                                                          Booted              trial
failed              new    pending    save_new            Saved               restoring
restoring           mixed  pending    restore_good        Switched            restored
                                                          UndoneBeforeBoot    rejected
restored            good   pending    reboot_device       Booted              comparing
comparing           good   pending    check_agent         AgentReady          reconnected
                                                          Failed              offline
                                                          NothingToCompare    offline
                                                          Rebuilt             restored
                                                          BootedOnNewSystem   comparing
                                                          Booted              offline
reconnected         good   pending    check_apt           PassedQuickly       rejected
                                                          PassedLateAgain     rejected
                                                          PassedLate          undecided
                                                          Failed              undecided
                                                          BootedOnNewSystem   comparing
                                                          Booted              undecided
offline             good   undecided  await_nats          NatsReached         undecided
                                                          TryIsDue            applying
                                                          TryIsUnsafe         offline
                                                          Rebuilt             restored
                                                          TaskRetries         applying
                                                          TaskFindsNoCopy     rejected
                                                          Booted              offline
undecided           good   undecided  tidy                TaskRetries         applying
                                                          TaskFindsNoCopy     rejected
rejected            good   rejected   tidy
applying            mixed  pending    apply_new           Switched            applied
                                                          Failed              restoring
                                                          Configured          armed
applied             new    pending    reboot_device       Booted              trial

system-accepted     good   accepted   end_trial           TaskKeeps           system-keeping
system-keeping      good   accepted   -                   Kept                system-upgrading
                                                          TaskKeeps           system-keeping
                                                          Dropped             system-accepted
                                                          Booted              system-accepted
system-upgrading    mixed  installed  -                   Upgraded            system-armed
                                                          LeftUnfinished      system-unfinished
                                                          TaskKeeps           system-upgrading
                                                          Dropped             system-accepted
                                                          Booted              system-interrupted
system-interrupted  mixed  pending    inspect_upgrade     Upgraded            system-trial
                                                          LeftUnfinished      system-failed
                                                          Dropped             system-accepted
system-unfinished   new    pending    check_without_boot  Passed              system-armed
                                                          Failed              system-failed
                                                          TaskKeeps           system-upgrading
                                                          Dropped             system-accepted
                                                          Booted              system-trial
system-armed        new    installed  -                   TaskKeeps           system-upgrading
                                                          Dropped             system-accepted
                                                          Booted              system-trial
system-trial        new    pending    check_new_system    Passed              system-accepted
                                                          Failed              system-failed
                                                          SettingsSwitched    system-rebooting
                                                          TaskKeeps           system-upgrading
                                                          Dropped             system-accepted
                                                          Booted              system-trial
system-rebooting    new    pending    reboot_or_reset     Booted              system-trial
system-failed       new    pending    prepare_rollback    Prepared            system-restoring
                                                          Dropped             system-accepted
system-restoring    mixed  pending    restore_system      Switched            system-restored
                                                          BootFilesResist     system-accepted
system-restored     good   pending    reboot_or_reset     Booted              system-comparing
system-comparing    good   pending    check_old_system    Compared            system-undone
                                                          RollbackIncomplete  system-restoring
                                                          Booted              system-comparing
system-undone       good   undecided  end_trial           TaskKeeps           system-keeping
'
